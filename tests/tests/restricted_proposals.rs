//! Tests that proposed changes keep the restriction of a directory that has left the shared tree.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use nexus_tests::{Cli, Home};
use serde_json::Value;

use crate::sharing::{key, ok, refused};

#[track_caller]
fn all(cli: &Cli, script: &str) {
    for line in script.split("; ") {
        ok(cli, line);
    }
}

fn id_of(agent: &Cli) -> String {
    let own: Value = serde_json::from_str(&ok(agent, "proposals status --json")).unwrap();
    own["id"].as_str().unwrap().to_owned()
}

#[test]
fn changes_in_a_removed_restricted_directory_stay_private() {
    for removal in [
        "rm -r /p/hr",
        "rm -r /p/hr; mkdir /p/hr; write /p/hr/pay open",
        "rm /p/hr/pay; mv /p/hr /p/staff",
    ] {
        let home = Home::new();
        let node = home.start();
        let admin = node.cli();
        let [ann, bob] = ["ann", "bob"].map(|name| node.cli_with(&key(&node, name)));
        all(
            &admin,
            "write -p /p/hr/pay one; restrict /p/hr; share /p/hr --with ann --as owner",
        );
        let agent = node.cli_with(&ok(&ann, "delegate agent:coder propose /p"));
        all(&agent, "write /p/hr/pay SECRET; write /p/hr/bonus SECRET");
        let id = id_of(&agent);
        all(&ann, removal);
        let before = ok(&admin, "ls -R /p");

        // The agent's request tries to update the proposal.
        assert_eq!(ok(&agent, "cat /p/hr/pay"), "SECRET", "{removal}");
        let show = format!("proposals show {id} --strategy theirs");
        assert_eq!(ok(&bob, "proposals"), "", "{removal}");
        refused(&bob, &show, "no proposal");
        assert!(ok(&ann, &show).contains("/p/hr/pay"), "{removal}");
        ann.fails(["proposals", "accept", id.as_str(), "--strategy", "theirs"]);
        assert_eq!(ok(&admin, "ls -R /p"), before, "{removal}");

        ok(&ann, &format!("proposals reject {id} --force"));
        assert_eq!(ok(&agent, "ls -R /p"), before, "{removal}");
    }
}

#[test]
fn a_merge_does_not_create_a_restricted_directory_again() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    all(&admin, "write -p /p/hr/pay one; restrict /p/hr; fork /p /f");
    all(&admin, "write /f/hr/pay two; write /f/open x; rm -r /p/hr");
    admin.fails(["merge", "/f", "--strategy", "theirs"]);
    ok(&admin, "merge /f --strategy ours");
    assert_eq!(ok(&admin, "cat /p/open"), "x");
    assert!(!ok(&admin, "ls /p").contains("hr"));
}
