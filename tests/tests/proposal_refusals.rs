//! Tests that what a proposal cannot do is refused or reported, and loses nothing.

use nexus_tests::Home;

use crate::proposing::proposing_key;
use crate::sharing::{ok, refused};

#[test]
fn a_restore_to_a_point_before_the_proposal_is_refused() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    ok(&admin, "write -p /p/a one");
    ok(&admin, "write /p/gone old");
    let before = node.http().revision();
    ok(&admin, "rm /p/gone");
    ok(&agent, "write /p/a two");
    for what in ["/", "/p", "/p/a", "/p --path a", "/p/gone", "/p --deleted"] {
        let line = format!("restore {what} --to {before}");
        refused(&agent, &line, "before this key's proposal began");
        assert_eq!(ok(&agent, "cat /p/a"), "two");
    }

    let since = node.http().revision();
    ok(&agent, "write /p/a three");
    ok(&agent, &format!("restore /p --to {since}"));
    assert_eq!(ok(&agent, "cat /p/a"), "two");
    ok(&agent, "rollback /p/a 1");
    assert_eq!(ok(&agent, "cat /p/a"), "one");
}

#[test]
fn the_warning_names_a_fork_that_stops_the_proposal_from_following() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    ok(&admin, "write -p /p/d/a one");
    ok(&agent, "fork /p/d /p/try");
    ok(&admin, "write /p/late two");
    let said = String::from_utf8_lossy(&agent.run(["ls", "/p"]).stderr).into_owned();
    assert!(said.contains("the entry at /p/try"), "{said}");
}
