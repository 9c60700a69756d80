//! Tests that an acceptance does not disturb an agent that goes on working in a mount.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use nexus_tests::{Cli, Home, Node, Polling, run, sh};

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

/// Runs SQL in the database `p/d.db` of a mount, checks the database, and returns its rows.
fn sql(mounted: &Remote, statements: &str) -> String {
    let program = "
import sqlite3, sys
db = sqlite3.connect('p/d.db')
db.executescript(sys.argv[1])
assert db.execute('pragma integrity_check').fetchall() == [('ok',)]
print(*(x for x, in db.execute('select x from t')))
db.close()
";
    let mut python = Command::new("python3");
    run(python
        .args(["-c", program, statements])
        .current_dir(mounted.root()))
}

/// Keeps `p/d.db` open during `meanwhile`, having only read it, and then inserts the row 3.
fn while_reading(mounted: &Remote, meanwhile: impl FnOnce()) {
    let program = "
import sqlite3, sys
db = sqlite3.connect('p/d.db', isolation_level=None)
print(db.execute('select * from t').fetchall(), flush=True)
sys.stdin.read()
db.execute('insert into t values(3)')
db.close()
";
    let mut python = Command::new("python3");
    let python = python.args(["-c", program]).current_dir(mounted.root());
    let reader = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut reader = reader.expect("Python is installed");
    let mut lines = BufReader::new(reader.stdout.take().expect("it is piped")).lines();
    assert!(lines.next().is_some());
    meanwhile();
    assert!(reader.wait().expect("it was started").success());
}

const IN_WAL_MODE: &str = "pragma journal_mode=wal; create table t(x); insert into t values(1)";

#[test]
fn a_database_is_not_replaced_under_a_program_that_has_it_open() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    ok(&admin, "mkdir /p");
    let person = Remote::mount(node.cli());
    sql(&person, IN_WAL_MODE);
    let agent = Remote::mount(node.cli_with(&secret));
    sql(&agent, "insert into t values(2)");
    agent.unmount();
    while_reading(&person, || {
        refused(&admin, &reviewed(&admin), "SQLite database open");
    });
    assert_eq!(sql(&person, ""), "1 3");
}

#[test]
fn a_proposal_follows_what_others_stage_in_git() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    let git = |key: &str, script: &str| {
        let setup = "mkdir -p p; cd p; commit='git -c user.name=a -c user.email=a@b commit -qam'";
        in_new_mount(&node, key, &format!("{setup}; {script}"))
    };
    let start = "git init -q --template=; touch a b; git add .; $commit start";
    git(node.key(), start);
    git(&secret, "echo agent > a; $commit agent");
    git(node.key(), "echo mine > b; git add b");
    assert_eq!(git(&secret, "git status -s"), "M  b");
    ok(&admin, &reviewed(&admin));
    let found = git(node.key(), "git fsck >&2; git status -s; git show HEAD:a");
    assert_eq!(found, "M  b\nagent");
}

#[test]
fn a_proposal_does_not_follow_a_database_that_its_author_has_open() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    ok(&admin, "mkdir /p");
    let person = Remote::mount(node.cli());
    sql(&person, IN_WAL_MODE);
    let agent = Remote::mount(node.cli_with(&secret));
    while_reading(&agent, || {
        sql(&person, "insert into t values(2)");
        let listed = node.cli_with(&secret).run(["ls", "/p"]);
        assert!(String::from_utf8_lossy(&listed.stderr).contains("SQLite database open"));
    });
    agent.unmount();
    assert!(!admin.run(reviewed(&admin).split(' ')).status.success());
    assert_eq!(sql(&person, ""), "1 2");
}

/// Both sides make one commit, so the counter by which SQLite checks its cache is the same.
#[test]
fn the_author_cannot_win_a_conflict_over_a_database_that_is_open_and_idle() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    ok(&admin, "mkdir /p");
    let person = Remote::mount(node.cli());
    sql(&person, "create table t(x)");
    let agent = Remote::mount(node.cli_with(&secret));
    sql(&agent, "insert into t values(2)");
    agent.unmount();
    sql(&person, "insert into t values(1)");
    while_reading(&person, || {
        let accept = reviewed(&admin) + " --strategy theirs";
        ok(&admin, &accept.replace("accept", "show"));
        refused(&admin, &accept, "SQLite database open");
    });
    assert_eq!(sql(&person, ""), "1 3");
}
