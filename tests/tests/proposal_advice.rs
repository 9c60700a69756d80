//! Tests that the advice in messages about proposals can be followed.

use nexus_tests::{Home, Polling};

use crate::proposing::proposing_key;
use crate::sharing::{ok, refused};

#[test]
fn an_agent_is_told_where_a_name_conflicts_and_can_take_its_change_back() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    ok(&admin, "mkdir -p /p/e");
    ok(&agent, "mv /p/e /p/e1");
    ok(&admin, "mv /p/e /p/e2");
    let said = String::from_utf8_lossy(&agent.run(["ls", "/p"]).stderr).into_owned();
    assert!(said.contains("your change at /p/e"), "{said}");
    assert!(!said.contains("strategy"), "{said}");
    ok(&agent, "mv /p/e1 /p/e");
    Polling::by_process().until("the proposal follows", || ok(&agent, "ls /p") == "e2/");
}

#[test]
fn an_undo_by_the_short_name_of_a_delegate_names_the_full_one() {
    for action in ["write", "propose"] {
        let home = Home::new();
        let node = home.start();
        let admin = node.cli();
        ok(&admin, "mkdir /p");
        let secret = ok(
            &admin,
            &format!("delegate agent:coder {action} /p --for 8h"),
        );
        ok(&node.cli_with(&secret), "write /p/a new");
        if action == "propose" {
            let listed = ok(&admin, "proposals");
            let id = listed.split(' ').next().expect("a proposal is listed");
            ok(&admin, &format!("proposals show {id}"));
            ok(&admin, &format!("proposals accept {id}"));
        }
        let said = admin.fails(["undo", "--actor", "agent:coder"]);
        let start = said.find("agent:coder~").expect(&said);
        let name = &said[start..start + "agent:coder~".len() + 12];
        ok(&admin, &format!("undo --actor {name}"));
        assert_eq!(ok(&admin, "ls /p"), "");
        refused(&admin, "undo --actor agent:coder", "still in effect");
    }
}
