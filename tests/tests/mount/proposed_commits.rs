//! Tests that accepting a proposal loses no git commit. The oracle is git.

use nexus_tests::{Home, Polling, sh};

use super::remote::Remote;
use crate::proposing::proposing_key;
use crate::sharing::ok;

#[test]
fn both_commits_on_one_branch_stay_reachable_and_can_be_merged() {
    for strategy in ["theirs", "ours"] {
        let home = Home::new();
        let node = home.start();
        let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
        let shared = Remote::mount(node.cli());
        let start = "git init -q -b main --template= p; cd p; git config maintenance.auto false
            git config user.name x; git config user.email x@example.com
            seq 9 > a; seq 8 > b; git add .; git commit -qm one";
        sh(shared.root(), start);
        let proposing = Remote::mount(node.cli_with(&secret));
        sh(proposing.root(), "cd p; echo x >> a; git commit -qam agent");
        sh(shared.root(), "cd p; echo y >> b; git commit -qam bob");

        let listed = ok(&admin, "proposals");
        let id = listed.split(' ').next().expect("a proposal is listed");
        let chosen = format!("{id} --strategy {strategy}");
        let shown = ok(&admin, &format!("proposals show {chosen}"));
        let result = ok(&admin, &format!("--json proposals accept {chosen}"));
        let (_, advice) = result.split_once("`git merge ").expect(&result);
        let branch = advice.split('`').next().expect("a branch is named");
        assert!(shown.contains(branch), "{shown}");
        Polling::by_process().until("git finds both commits", || {
            sh(shared.root(), "git -C p log --all --format=%s | sort") == "agent\nbob\none"
        });
        let join = format!(
            "cd p && git add -A && git commit -qm files && git merge -q --no-edit {branch} >&2 &&
            git fsck >&2 && git log --format=%s | grep -cx -e agent -e bob && tail -qn1 a b"
        );
        assert_eq!(sh(shared.root(), &join), "2\nx\ny");
    }
}
