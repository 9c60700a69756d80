//! Tests that an acceptance does not disturb an agent that goes on working in a mount.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use nexus_tests::{Cli, Home, Node, Polling, sh};

use super::remote::Remote;
use crate::proposing::proposing_key;
use crate::sharing::{ok, refused};

/// Shows the only proposal, and returns the command that accepts it.
fn reviewed(admin: &Cli) -> String {
    let listed = ok(admin, "proposals");
    let id = listed.split(' ').next().expect("a proposal is listed");
    ok(admin, &format!("proposals show {id}"));
    format!("proposals accept {id}")
}

/// Runs a script in a new mount, whose kernel has cached nothing.
fn in_new_mount(node: &Node<'_>, secret: &str, script: &str) -> String {
    let mounted = Remote::mount(node.cli_with(secret));
    sh(mounted.root(), script)
}

#[test]
fn accepted_entries_keep_their_inode_numbers() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    ok(&admin, "mkdir /p");
    let mounted = Remote::mount(node.cli_with(&secret));
    let work = "mkdir -p p/d/e && printf one > p/d/e/f && ln -s f p/d/e/l && ln p/d/e/f p/twin";
    sh(mounted.root(), work);
    let directory = std::fs::File::open(mounted.root().join("p/d/e")).unwrap();
    let numbers = "stat -c %i p/d p/d/e p/d/e/f p/d/e/l";
    let before = in_new_mount(&node, &secret, numbers);

    ok(&admin, &reviewed(&admin));
    assert_eq!(in_new_mount(&node, &secret, numbers), before);
    assert_eq!(ok(&admin, "cat /p/twin"), "one");
    let (process, descriptor) = (
        std::process::id(),
        std::os::fd::AsRawFd::as_raw_fd(&directory),
    );
    let work = format!("printf two > /proc/{process}/fd/{descriptor}/g");
    sh(mounted.root(), &work);
    ok(&admin, &reviewed(&admin));
    assert_eq!(ok(&admin, "cat /p/d/e/g"), "two");

    ok(&admin, "write /p/d/e/f longer");
    Polling::by_process().until("the mount shows the change", || {
        sh(mounted.root(), "cat p/d/e/f") == "longer"
    });
}

#[test]
fn the_author_keeps_seeing_the_modification_times_of_accepted_files() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    ok(&admin, "write -p /p/old one");
    ok(&admin, "write /p/saved one");
    let work = "cd p && echo two | tee -a old new tmp && mv tmp saved";
    in_new_mount(&node, &secret, work);
    let times = || in_new_mount(&node, &secret, "stat -c %y p/old p/new p/saved");
    let before = times();

    ok(&admin, &reviewed(&admin));
    for round in ["one", "two"] {
        assert_eq!(times(), before);
        ok(&admin, &format!("write /p/other {round}"));
    }
    for name in ["old", "new", "saved"] {
        ok(&admin, &format!("write /p/{name} x"));
    }
    assert!(times().lines().all(|time| !before.contains(time)));
    let contents = in_new_mount(&node, &secret, "cat p/old p/new p/saved");
    assert_eq!(contents, "xxx");
}

/// Inserts one row at once, and another when its input ends.
const WRITER: &str = "
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.executescript('pragma journal_mode=wal; create table t(x); insert into t values(1)')
print('open', flush=True)
sys.stdin.read()
db.execute('insert into t values(2)')
print(db.execute('select sum(x) from t').fetchall())
db.close()
";

#[test]
fn a_database_is_accepted_only_when_its_author_has_closed_it() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    ok(&admin, "mkdir /p");
    let mounted = Remote::mount(node.cli_with(&secret));
    let mut writer = Command::new("python3")
        .args(["-c", WRITER])
        .arg(mounted.root().join("p/d.db"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(writer.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "open");
    refused(&admin, &reviewed(&admin), "SQLite database open");
    assert_eq!(ok(&admin, "ls /p"), "");

    drop(writer.stdin.take());
    assert!(writer.wait().unwrap().success());
    assert_eq!(lines.next().unwrap().unwrap(), "[(3,)]");
    ok(&admin, &reviewed(&admin));
    assert_eq!(ok(&admin, "ls /p"), "d.db");
}
