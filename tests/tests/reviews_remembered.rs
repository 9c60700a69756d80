//! Tests that the command line accepts a proposal only as it has last shown it.

use nexus_tests::{Cli, Home};

use crate::proposing::proposing_key;
use crate::sharing::{ok, refused};

const UNSEEN: &str = "have not seen";

/// Returns the commands that show, accept and reject the only proposal.
fn commands(admin: &Cli) -> [String; 3] {
    let listed = ok(admin, "proposals");
    let id = listed.split(' ').next().expect("a proposal is listed");
    ["show", "accept", "reject"].map(|verb| format!("proposals {verb} {id}"))
}

#[test]
fn a_state_that_was_shown_earlier_or_rejected_does_not_count_as_seen() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    ok(&admin, "write /f old");
    ok(&agent, "write /f bad");
    let [show, accept, reject] = commands(&admin);
    for again in [show.clone(), format!("{show} /f")] {
        ok(&admin, &show);
        ok(&agent, "write /f good");
        ok(&admin, &again);
        ok(&agent, "write /f bad");
        refused(&admin, &accept, UNSEEN);
        refused(&admin, &format!("{accept} /f"), UNSEEN);
    }

    ok(&admin, &show);
    ok(&admin, &reject);
    ok(&agent, "write /f bad");
    refused(&admin, &accept, UNSEEN);
    assert_eq!(ok(&admin, "cat /f"), "old");
}

#[test]
fn a_change_that_was_withdrawn_stops_the_acceptance_of_those_beside_it() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    for line in ["write -p /p/old text", "write /x one", "write /y one"] {
        ok(&admin, line);
    }
    for line in [
        "rm /p/old",
        "write /p/new other",
        "write /x 2",
        "write /y 2",
    ] {
        ok(&agent, line);
    }
    let [show, accept, _] = commands(&admin);
    ok(&admin, &show);
    ok(&agent, "rm /p/new");
    refused(&admin, &accept, "/p/new");
    refused(&admin, &format!("{accept} /p"), "/p/new");
    assert_eq!(ok(&admin, "cat /p/old"), "text");

    ok(&admin, &format!("{accept} /x"));
    ok(&admin, &format!("{show} /p"));
    ok(&admin, &accept);
    assert_eq!([ok(&admin, "ls /p"), ok(&admin, "cat /y")], ["", "2"]);
}
