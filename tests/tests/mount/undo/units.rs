//! Checks that git repositories and SQLite databases are undone wholly or not at all.

use std::fs::OpenOptions;

use nexus_tests::{Home, Polling};

use super::work;
use crate::mount::remote::Remote;
use crate::undo::team::{INCOMPLETE, Team, ok, report};

const REPOSITORY: &str = "
git init -q -b main --template= project; cd project
git config maintenance.auto false
mkdir src; seq 20 > src/main; seq 30 50 > src/util; echo guide > guide
git add .; git commit -qm base";

const AGENT: &str = "
cd project
sed -i 3s/.*/AGENT/ src/main; git mv src/util src/helpers; git rm -q guide; echo junk > junk
git add src/helpers junk; git commit -qam agent";

/// The README's story: one command takes an agent's work out of a repository in which a person works
/// too.
#[test]
fn an_agent_is_taken_out_of_a_repository_that_a_person_edits_too() {
    let home = Home::new();
    let node = home.start();
    let team = Team::of(&node);
    let ann = |script: &str| work(&node, &team.ann_key, &format!("cd project; {script}"));
    work(&node, &team.ann_key, REPOSITORY);
    work(&node, &team.coder_key, AGENT);
    ann("sed -i 18s/.*/ANN/ src/main; echo ANN >> src/helpers; git status");
    ok(&team.lead, "undo --actor agent:coder");
    let check = "git fsck --strict --no-dangling; git log --format=%s; git status --porcelain
        seq 20 | sed 18s/.*/ANN/ | cmp - src/main; (seq 30 50; echo ANN) | cmp - src/util";
    assert_eq!(ann(check), "base\n M src/main\n M src/util");

    // Once Ann has committed on top of the agent, only the working files are undone.
    ann("git commit -qam first");
    work(&node, &team.coder_key, AGENT);
    ann("echo mine > mine; git add mine; git commit -qm second");
    let undone = report(&team.lead, "undo --actor agent:coder", INCOMPLETE);
    assert_eq!(undone["remaining"][0]["path"], "/project/.git", "{undone}");
    assert_eq!(undone["remaining"][0]["cause"], "repository");
    let check = "git fsck --strict --no-dangling; git log --format=%s
        git add -A; git diff --cached --name-only HEAD~2";
    assert_eq!(ann(check), "second\nagent\nfirst\nbase\nmine");
}

#[test]
fn a_branch_that_builds_on_an_agents_push_can_still_be_cloned() {
    let home = Home::new();
    let node = home.start();
    let team = Team::of(&node);
    let disk = home.folder().display();
    let init = format!(
        "git init -q -b main --bare --template= r.git; git -C r.git config receive.autogc false
        git init -q -b main '{disk}/local'"
    );
    work(&node, &team.ann_key, &init);
    for (key, name) in [
        (&team.ann_key, "main"),
        (&team.coder_key, "agent"),
        (&team.ann_key, "ann"),
    ] {
        let push = format!(
            "remote=$PWD/r.git; cd '{disk}/local'; echo {name} > {name}; git add .
            git commit -qm {name}; git push -q \"$remote\" HEAD:refs/heads/{name}"
        );
        work(&node, key, &push);
    }
    let undone = report(&team.lead, "undo --actor agent:coder", INCOMPLETE);
    assert_eq!(undone["remaining"][0]["path"], "/r.git", "{undone}");
    let clone =
        format!("git -C r.git fsck --strict; git clone --no-local -b ann r.git '{disk}/clone'");
    work(&node, &team.ann_key, &clone);
}

/// Runs the statements in its argument, checks the database, and prints its rows. With `persist`, the
/// journal stays beside the database.
const SQLITE: &str = r#"python3 -c '
import sqlite3, sys
db = sqlite3.connect("app.db")
db.executescript("PRAGMA journal_mode = persist;" + sys.argv[1])
assert db.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
print(*(n for n, in db.execute("SELECT n FROM t ORDER BY n")))
db.close()
'"#;

#[test]
fn a_database_is_undone_wholly_or_is_a_conflict() {
    let home = Home::new();
    let node = home.start();
    let team = Team::of(&node);
    let sql = |key: &str, statements: &str| work(&node, key, &format!("{SQLITE} '{statements}'"));
    let undo = "undo --actor agent:coder";
    sql(
        &team.ann_key,
        "CREATE TABLE t (n UNIQUE); INSERT INTO t VALUES (1)",
    );
    sql(&team.coder_key, "DELETE FROM t; INSERT INTO t VALUES (2)");

    let mount = Remote::mount(node.cli_with(&team.ann_key));
    let writer = OpenOptions::new()
        .read(true)
        .write(true)
        .open(mount.path("app.db"));
    let writer = writer.expect("the database exists");
    let refused = report(&team.lead, undo, INCOMPLETE);
    assert_eq!(refused["conflicts"][0]["path"], "/app.db", "{refused}");
    drop(writer);
    ok(&team.lead, undo);
    mount.unmount();
    assert_eq!(sql(&team.ann_key, ""), "1");

    sql(&team.coder_key, "INSERT INTO t VALUES (3)");
    sql(&team.ann_key, "INSERT INTO t VALUES (4)");
    let refused = report(&team.lead, undo, INCOMPLETE);
    assert_eq!(refused["conflicts"][0]["path"], "/app.db", "{refused}");
    assert_eq!(sql(&team.ann_key, ""), "1 3 4");
}

/// A mount closes its files at the node a moment later, and longest after a burst.
#[test]
fn an_unmount_leaves_no_database_open() {
    let home = Home::new();
    let node = home.start();
    let team = Team::of(&node);
    let create = format!("{SQLITE} 'CREATE TABLE t (n); INSERT INTO t VALUES (1)'");
    work(&node, &team.ann_key, &create);
    for _ in 0..3 {
        let script = format!("{SQLITE} 'INSERT INTO t VALUES (2)'; : 3>>app.db 4<app.db 5>a 6>b");
        work(&node, &team.coder_key, &script);
        ok(&team.lead, "undo --actor agent:coder");
    }
    assert_eq!(work(&node, &team.ann_key, &format!("{SQLITE} ''")), "1");
}

#[test]
fn the_last_command_of_git_is_undone_as_a_whole_and_a_mount_sees_it() {
    let home = Home::new();
    let node = home.start();
    let team = Team::of(&node);
    work(&node, &team.ann_key, REPOSITORY);
    work(
        &node,
        &team.coder_key,
        "cd project; git rm -q guide; git commit -qm agent",
    );
    let mount = Remote::mount(node.cli_with(&team.ann_key));
    assert!(!mount.path("project/guide").exists());
    ok(&team.coder, "undo --last");
    Polling::by_process().until("the file in the mount", || {
        mount.path("project/guide").exists()
    });
    mount.unmount();
    let check = "cd project; git fsck --no-dangling; git log --format=%s; git status --porcelain";
    assert_eq!(work(&node, &team.ann_key, check), "base");
}
