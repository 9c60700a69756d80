//! Tests that a subzone has the history from before its split.

use nexus_tests::Home;

use super::{all, lines};
use crate::sharing::{key, ok, refused};

#[test]
fn an_undo_reaches_a_subzone_whatever_the_session_did_above_it() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    ok(&cli, "write -p /p/z/f old");
    ok(&cli, "zones split /p/z");
    let stories = [
        &["write /draft new", "mv /draft /p/z/f"][..],
        &["write /scratch x", "rm /scratch", "write /p/z/f new"],
        &["mv /p/z/f /f", "rm /f"],
        &["write -p /made/in/g x", "mv /p/z /p/y"],
        &["write -p /made/in/g x", "mv /p /made/in/p"],
    ];
    let (before, ann) = (ok(&cli, "ls -R /"), node.cli_with(&key(&node, "ann")));
    for (session, story) in stories.iter().enumerate() {
        for line in *story {
            ok(&ann, &format!("--session s{session} {line}"));
        }
        ok(&ann, &format!("undo --session s{session}"));
        assert_eq!(ok(&cli, "ls -R /"), before, "{story:?}");
        assert_eq!(ok(&cli, "cat /p/z/f"), "old", "{story:?}");
    }
}

#[test]
fn work_from_before_a_split_is_reviewed_undone_and_restored() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    let tree = || ok(&admin, "grep . /co");
    all(
        &admin,
        "write -p /co/a/b/f one; write -p /co/a/old/deep/g one; write /co/a/h one; write /co/top one",
    );
    let large = "large\n".repeat(20_000);
    node.http().write("/co/a/b/large", large.clone()).ok();
    all(
        &admin,
        "write --append /co/a/b/large end; rm /co/a/b/large; write /first one; ln /first /co/a/b/link",
    );
    all(&admin, "snapshots create /co start; rm /first");
    let start = tree();
    for line in [
        "write /co/top two",
        "rm -r /co/a/old",
        "mv /co/a/h /co/a/i",
        "write /co/a/b/new two",
        "write /co/a/b/f two",
    ] {
        ok(&ann, &format!("--session work {line}"));
    }
    let (last, worked) = (node.http().revision(), tree());
    let review = || {
        [
            "history /co/a/b/f",
            "deleted /co",
            "diff /co start",
            "diff /co/a start",
        ]
        .map(|line| ok(&admin, line))
    };
    let before = review();
    all(&admin, "zones split /co/a; zones split /co/a/b");
    ok(&admin, "retention set /co/** --max-age 90d");
    let archive = home.folder().join("b.zone").display().to_string();
    ok(&admin, &format!("--zone b zones export {archive}"));
    ok(
        &admin,
        &format!("zones restore b --from {archive} --replace"),
    );
    assert_eq!(review(), before);

    let back = format!("restore /co --to {last}");
    ok(&ann, "--session work write /co/a/b/f three");
    ok(&ann, "undo --session work");
    assert_eq!(tree(), start);
    ok(&admin, &back);
    assert_eq!(tree(), worked);
    ok(&admin, "snapshots restore start");
    assert_eq!(tree(), start);
    all(
        &admin,
        "restore /co/a/b/large --deleted; rollback /co/a/b/f v2",
    );
    assert_eq!(node.http().read("/co/a/b/large").ok().text(), large + "end");
    assert_eq!(ok(&ann, "cat /co/a/b/f"), "two");

    ok(&admin, "snapshots delete start");
    refused(&admin, "--zone b snapshots show start", "no snapshot");
    for zone in ["a", "b"] {
        assert!(ok(&admin, &format!("verify --zone {zone}")).contains("all is well"));
    }
}

#[test]
fn earlier_states_keep_their_roles_and_are_erased_in_every_zone() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    all(
        &admin,
        "write -p /co/hr/pay high; restrict /co/hr; write /co/out secret; write /in one; write /co/f one",
    );
    all(
        &ann,
        "write -p /memories/zone/note.md one; write /memories/zone/note.md two",
    );
    all(
        &admin,
        "write -p /co/left/f one; write -p /co/denied/f one; write -p /co/later/f one; write -p /came/f one",
    );
    let then = node.http().revision();
    ok(&ann, "write /co/f two");
    let write = node.http().revision();
    all(
        &admin,
        "rm -r /co/hr; --session moves mv /co/out /out; --session moves mv /in /co/in",
    );
    all(
        &admin,
        "mv /co/left /left; mv /co/denied /denied; mv /came /co/came",
    );
    all(&admin, "zones split /co; zones split /memories");
    all(
        &admin,
        "restrict /left; share /denied --with ann --as denied",
    );

    ok(&ann, &format!("undo {write}"));
    assert_eq!(ok(&ann, "cat /co/f"), "one");
    refused(&ann, &format!("undo {write}"), "already been undone");
    assert!(!ok(&ann, "log /co").contains("pay"));
    all(&admin, "mv /co/later /later; restrict /later");
    refused(
        &ann,
        &format!("cat /co/later/f --at {then}"),
        "no such file",
    );
    for path in ["hr/pay", "left/f", "denied/f"] {
        let restore = format!("restore /co/{path} --to {then}");
        refused(&ann, &restore, "no such file");
    }

    ok(&admin, "restrict /co/came");
    refused(&ann, &format!("cat /came/f --at {then}"), "no such file");

    // No zone can move a file back across the border, so none may remove it.
    let undo = admin.run(["undo", "--session", "moves"]);
    assert!(
        String::from_utf8_lossy(&undo.stdout).contains("move it back"),
        "{undo:?}"
    );
    assert_eq!(lines(&admin, "ls /co"), ["came/", "f", "in"]);

    all(
        &ann,
        "mv /memories/zone/note.md /memories/zone/moved.md; forget /memories/zone/moved.md",
    );
    ok(&admin, "erase /out --yes");
    for path in ["/memories/zone/note.md", "/zone:co/out"] {
        assert_eq!(ok(&admin, &format!("cat {path} --at {then}")), "");
    }
}
