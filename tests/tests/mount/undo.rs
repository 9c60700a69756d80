//! Tests the undo of what real programs did on mounts.

use nexus_tests::{Home, Node, sh};

use super::remote::Remote;
use crate::undo::team::{INCOMPLETE, Team, ok, report};

mod stories;
mod tools;
mod units;

pub(super) const GIT_IDENTITY: &str = "export GIT_AUTHOR_NAME=x GIT_AUTHOR_EMAIL=x@example.org \
    GIT_COMMITTER_NAME=x GIT_COMMITTER_EMAIL=x@example.org";

/// Runs a script in a new mount, which therefore shows all earlier changes, and returns its output.
#[track_caller]
fn work(node: &Node<'_>, key: &str, script: &str) -> String {
    let mount = Remote::mount(node.cli_with(key));
    let printed = sh(mount.root(), &format!("{GIT_IDENTITY}\n{script}"));
    mount.unmount();
    printed
}

#[test]
fn a_whole_save_is_undone_a_backup_is_named_and_an_unsure_file_is_a_conflict() {
    let home = Home::new();
    let node = home.start();
    let team = Team::of(&node);
    ok(&team.lead, "write /notes old");
    work(&node, &team.ann_key, "echo oops > notes");
    ok(&team.ann, "undo --last");
    assert_eq!(ok(&team.lead, "cat /notes"), "old");

    for name in ["list", "offer"] {
        ok(&team.lead, &format!("write /{name} a\nb\nc\nd\ne\n"));
        ok(
            &team.coder,
            &format!("--session {name} edit /{name} --old a --new AGENT"),
        );
    }
    // The second offer may be the next save of the first, or another offer on the same form.
    let script = "sed -i.bak s/e/ANN/ list; mv offer filed; sed s/e/ANN/ filed > offer";
    work(&node, &team.ann_key, script);
    let undone = report(&team.lead, "undo --session list", 0);
    assert_eq!(undone["backups"][0], "/list.bak", "{undone}");
    assert_eq!(ok(&team.lead, "cat /list"), "a\nb\nc\nd\nANN");

    let refused = report(&team.lead, "undo --session offer", INCOMPLETE);
    assert!(refused["conflicts"][0]["message"].is_string(), "{refused}");
    assert_eq!(ok(&team.lead, "cat /offer"), "AGENT\nb\nc\nd\nANN");
    ok(&team.lead, "undo --session offer --on-conflict force");
    assert_eq!(ok(&team.lead, "cat /offer"), "a\nb\nc\nd\nANN");
}

#[test]
fn a_line_returns_that_an_agent_discarded_together_with_its_own() {
    let home = Home::new();
    let node = home.start();
    let team = Team::of(&node);
    let script = "git init -q; seq 9 > f; git add f; git commit -qm base";
    work(&node, &team.ann_key, script);
    work(&node, &team.coder_key, "sed -i s/2/AGENT/ f");
    work(&node, &team.ann_key, "sed -i s/8/ANN/ f");
    work(&node, &team.coder_key, "git checkout -q f");
    ok(&team.lead, "undo --actor agent:coder --only /f");
    assert_eq!(ok(&team.lead, "cat /f"), "1\n2\n3\n4\n5\n6\n7\nANN\n9");
}

#[test]
fn no_line_returns_to_an_unrelated_file_of_the_same_name() {
    let home = Home::new();
    let node = home.start();
    let team = Team::of(&node);
    work(&node, &team.ann_key, "seq 9 > f; seq 11 18 > other");
    work(&node, &team.coder_key, "sed -i 5d f");
    work(&node, &team.ann_key, "rm f; cp other f");
    report(&team.lead, "undo --actor agent:coder", INCOMPLETE);
    work(&node, &team.ann_key, "cmp f other");
}

#[test]
fn files_that_pass_through_one_name_stay_apart() {
    let home = Home::new();
    let node = home.start();
    let team = Team::of(&node);
    work(&node, &team.ann_key, "seq 9 > a");
    work(&node, &team.coder_key, "sed -i 5d a");
    let script = "seq 11 19 > b; mv a moving; mv moving c; mv b moving; mv moving d";
    work(&node, &team.ann_key, script);
    ok(&team.lead, "undo --actor agent:coder");
    work(&node, &team.ann_key, "seq 9 | cmp c; seq 11 19 | cmp d");
}
