//! Tests what an agent finds in its history after its proposal has followed the shared tree.

use nexus_tests::Home;
use serde_json::json;

use crate::mcp::Program;
use crate::proposing::proposing_key;
use crate::sharing::ok;

#[test]
fn the_save_that_brings_in_a_persons_edit_has_that_person_as_its_author() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    ok(&admin, "write /a 1\n2\n3\n4\n5\n");
    ok(&agent, "write /a A\n2\n3\n4\n5\n");
    ok(&admin, "write /a 1\n2\n3\n4\nP\n");
    assert_eq!(ok(&agent, "cat /a"), "A\n2\n3\n4\nP");
    let saves = ok(&agent, "history /a");
    let by_agent = Vec::from_iter(saves.lines().map(|it| it.contains("agent:coder")));
    assert_eq!(by_agent, [false, true, false], "{saves}");
    assert_eq!(saves.matches("user:admin").count(), 2, "{saves}");
}

#[test]
fn an_undo_that_cannot_restore_a_directory_tells_how_to_read_its_files() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    ok(&admin, "write -p /d/f shared");
    ok(&agent, "write /d/f needle");
    let mut mcp = Program::start(&agent, &[]);
    let deleted = mcp.tool("delete", &json!({"path": "/d", "recursive": true}));
    assert!(deleted.contains("cannot restore a directory"), "{deleted}");
    let operation = deleted.split([' ', ';']).nth(3).expect(&deleted);
    ok(&admin, "write /unrelated x");
    let said = agent.fails(["undo", operation]);
    let at = said.split('"').nth(1).expect(&said);
    for (name, path, wanted) in [("list", "/d", "/d/f"), ("read_text", "/d/f", "needle")] {
        let call = json!({"name": name, "arguments": {"path": path, "at": at}});
        let found = mcp.tool("call_operation", &call);
        assert!(found.contains(wanted), "{found}");
    }
}
