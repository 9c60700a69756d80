//! Tests how mounts begin and end, and when a zone can be destroyed.

use nexus_tests::Home;

use super::lines;
use crate::sharing::{ok, refused};

#[test]
fn a_zone_outlives_its_mounts_and_only_destroy_deletes_it() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    ok(&cli, "zone create eng --at /company/eng");
    ok(&cli, "zone mount eng /second");
    ok(&cli, "zone mount eng /third");
    ok(&cli, "write /company/eng/f kept");
    ok(&cli, "mv /company /firm");
    node.kill();

    let node = home.start();
    let cli = node.cli();
    assert_eq!(ok(&cli, "cat /firm/eng/f"), "kept");
    assert_eq!(lines(&cli, "zone mounts").len(), 3);
    ok(&cli, "rm -r /firm");
    ok(&cli, "rm /second");
    // An undo must not bring back a mount whose reference is gone.
    cli.run(["undo", "--last"]);
    cli.fails(["cat", "/second/f"]);
    refused(&cli, "zone destroy eng --confirm eng", "still mounted");
    assert_eq!(ok(&cli, "ls /nexus/trash"), "");
    ok(&cli, "zone unmount /third");

    assert_eq!(ok(&cli, "ls /nexus/trash"), "eng/");
    assert!(ok(&cli, "zone check").contains("not mounted anywhere: eng"));
    assert_eq!(ok(&cli, "cat /zone:eng/f"), "kept");
    ok(&cli, "zone destroy eng --confirm eng");
    assert_eq!(ok(&cli, "ls /nexus/trash"), "");
    assert!(ok(&cli, "verify").contains("all is well"));
}

#[test]
fn a_bad_mount_is_refused_and_leaves_nothing() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    ok(&cli, "zone create a --at /a");
    ok(&cli, "zone create b --at /a/b");
    ok(&cli, "write /file x");
    ok(&cli, "write /a/file x");
    ok(&cli, "mkdir /empty");
    let state = || ["zone mounts", "ls -R /", "zone shares --zone a"].map(|it| ok(&cli, it));
    let before = state();
    for (line, reason) in [
        ("zone mount root /self", "inside itself"),
        ("zone mount a /a/again", "inside itself"),
        ("zone mount a /a/b/loop", "inside itself"),
        ("zone mount root /a/b/loop", "inside itself"),
        ("zone mount a /file", "exists"),
        ("zone mount a /empty", "exists"),
        ("zone mount b /a", "exists"),
        ("zone mount a /file/below", "not a directory"),
        ("zone mount a:/file /new", "directory"),
        ("zone mount a:/none /new", "no such file"),
        ("zone mount none /new", "no zone or peer"),
        ("zone create c --at /empty", "exists"),
        ("zone unmount /empty", "not a mount point"),
    ] {
        refused(&cli, line, reason);
    }
    assert_eq!(state(), before);
    assert_eq!(lines(&cli, "zone list").len(), 2);
}
