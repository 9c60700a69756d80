//! Tests that the mount point of a subzone is removed and brought back like a directory.

use nexus_tests::{Home, binary, sh};

use super::{all, lines};
use crate::sharing::{key, ok, refused};

#[test]
fn a_subzone_is_removed_like_a_directory() {
    let home = Home::new();
    let hooks = home.folder().join("hooks");
    sh(
        home.folder(),
        "mkdir hooks; printf '#!/bin/sh\\nexit 2' >hooks/no; chmod +x hooks/no",
    );
    let node = home.start_with(&[("NEXUS_HOOKS_PROGRAMS", hooks.to_str().unwrap())]);
    let secret = key(&node, "ann");
    let (admin, ann) = (node.cli(), node.cli_with(&secret));
    all(
        &admin,
        "write -p /co/a/b/hr/f one; zones split /co/a; zones split /co/a/b; restrict /co/a/b/hr",
    );
    refused(&admin, "zones split /co", "subzone");
    refused(&admin, "rm /co/a", "not empty");
    refused(&ann, "rm -r /co", "restricted");
    all(&admin, "restrict /co/a/b/hr --lift; zones mount b /twice");
    refused(&admin, "rm -r /co", "elsewhere");
    ok(
        &admin,
        "--zone b hooks add no no --before delete --timeout 20s",
    );
    refused(&admin, "rm -r /co", "hook");
    ok(&admin, "--zone b hooks remove no");
    // This hook writes to a subzone that the removal has already found empty.
    let (nexus, url, admin_key) = (binary("nexus"), node.url(), node.key());
    let write = format!(
        "#!/bin/sh\n'{}' -q --url {url} --key {admin_key} write /e/f x",
        nexus.display()
    );
    sh(&hooks, &format!("cat >no <<END\n{write}\nEND"));
    all(
        &admin,
        "mkdir /e; zones split /e; hooks add late no --before delete --timeout 20s",
    );
    refused(&admin, "rm /e", "not empty");
    all(
        &admin,
        "hooks remove late; mkdir /d; snapshots create /d bare; fork /co /d/fork",
    );
    assert_eq!(admin.run(["restore", "/d", "--to", "bare"]).stderr, b"");
    all(&admin, "zones unmount /twice; snapshots create /co whole");
    all(
        &ann,
        "rm -r /co/a; undo --last; --session s write /co/a/b/hr/f two; --session s rm -r /co",
    );
    assert_eq!(ok(&admin, "ls /nexus/trash"), "a/");

    node.kill();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&secret));
    assert_eq!(ok(&ann, "cat /co/a/b/hr/f --at whole"), "one");
    ok(&ann, "undo --session s");
    assert_eq!(ok(&ann, "cat /co/a/b/hr/f"), "one");
    for path in ["/co", "/co/a", "/co/a/b/hr/f"] {
        all(&ann, "rm -r /co/a/b/hr; rm /co/a/b; rm /co/a");
        ok(&ann, &format!("restore {path} --to whole"));
        assert_eq!(ok(&ann, "cat /co/a/b/hr/f"), "one");
    }

    all(
        &admin,
        "rm -r /co; write -p /co/a/b/hr/f new; erase /co/a/b/hr/f --yes",
    );
    admin.fails(["cat", "/co/a/b/hr/f"]);
    admin.fails(["cat", "/zone:b/hr/f"]);
    all(&admin, "zones destroy a --confirm a; verify");
}

#[test]
fn work_on_a_removed_or_renamed_subzone_is_taken_back() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    all(
        &admin,
        "write -p /p/s/d/f one; write /p/top one; zones split /p/s",
    );
    all(&admin, "--session a rm -r /p/s; mkdir /p/s");
    admin.fails(["undo", "--session", "a"]);
    ok(&admin, "undo --session a --discard /p/s");
    all(
        &admin,
        "--session b mv /p/top /p/s/top; --session b rm -r /p/s",
    );
    all(
        &admin,
        "undo --session b --dry-run; undo --session b --path /p",
    );
    assert_eq!(lines(&admin, "ls /p"), ["s/", "top"]);

    all(
        &admin,
        "--session c mv /p/s /p/t; --session c write /p/t/d/f two",
    );
    for advice in ok(&admin, "undo --session c").split('`') {
        if let Some(redo) = advice.strip_prefix("nexus ") {
            ok(&admin, redo);
        }
    }
    all(
        &admin,
        "rm /p/t/d/f; rm /p/t/d; rm /p/t; restore /p/t --deleted",
    );
    assert_eq!(ok(&admin, "cat /p/t/d/f"), "two");

    all(
        &admin,
        "write -p /q/u/d/f secret; zones split /q/u; mv /q/u/d /q/d; rm -r /q/u",
    );
    assert!(!ok(&admin, "erase /q/d --yes").contains("erase them too"));
}

#[test]
fn a_mount_point_is_hidden_once_nothing_in_it_is_shared() {
    let home = Home::new();
    let node = home.start();
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    all(
        &admin,
        "write -p /co/a/b/f one; restrict /co; share /co/a/b/f --with ann",
    );
    all(
        &admin,
        "zones split /co/a; zones split /co/a/b; rm /co/a/b/f",
    );
    assert_eq!(ok(&ann, "ls /"), "");
    ok(&admin, "undo --last");
    assert_eq!(lines(&ann, "ls /co"), ["a/"]);
    ok(&admin, "mv /co/a/b/f /f");
    assert_eq!(ok(&ann, "ls /"), "f");
}
