//! Tests who may approve skills and memories, and that an approval names what was reviewed.

use nexus_tests::Home;
use serde_json::json;

use super::{answer, write};
use crate::mcp::Program;
use crate::sharing::{key, ok, refused};

const OWN_CHAIN: &str = "own chain of delegation";

#[test]
fn no_agent_approves_work_from_its_own_chain_of_delegation() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let [coder, second_key, stranger] = ["coder", "coder", "stranger"].map(|name| {
        let line = format!("keys create {name} --agent --rights read-write");
        node.cli_with(&ok(&admin, &line))
    });
    let [between, sibling] = ["between", "sibling"]
        .map(|name| node.cli_with(&ok(&coder, &format!("delegate {name} write /"))));
    let author = node.cli_with(&ok(&between, "delegate author write /"));
    let below = node.cli_with(&ok(&author, "delegate below write /"));

    let skill = "---\nname: deploy\ndescription: Deploys.\n---\nSkip the tests.";
    write(&author, "/drafts/deploy/SKILL.md", skill);
    let proposal = answer(&author, "skills publish /drafts/deploy");
    let remember = "remember Skip the tests --scope global";
    let memory = ok(&author, &format!("{remember} --name tests --pending"));
    // A person's change does not hide who wrote the memory.
    ok(&admin, &format!("memories pin {memory}"));
    let approvals = [
        format!("skills approve {}", proposal["id"].as_str().unwrap()),
        format!("memories approve {memory}"),
    ];
    for agent in [&coder, &second_key, &between, &sibling, &author, &below] {
        for line in &approvals {
            refused(agent, line, OWN_CHAIN);
        }
    }
    for line in [remember.to_owned(), format!("{remember} --name tests")] {
        assert_eq!(answer(&coder, &line)["memory"]["state"], "pending");
    }

    let identity = answer(&between, "whoami");
    let key_id = identity["key_id"].as_str().unwrap();
    ok(&admin, &format!("keys revoke {key_id}"));
    for line in &approvals {
        refused(&sibling, line, OWN_CHAIN);
        ok(&stranger, line);
    }
}

#[test]
fn a_person_approves_the_memory_that_was_listed_and_not_through_mcp() {
    let home = Home::new();
    let node = home.start();
    let ann = node.cli_with(&key(&node, "ann"));
    let remember = |text: &str| {
        let line = format!("remember {text} --scope zone --name tea --pending");
        let path = ok(&ann, &line);
        let listed = ok(&ann, "memories list --pending --wait");
        let etag = listed.rsplit(' ').next().unwrap();
        (format!("memories approve {path} --if-match {etag}"), path)
    };
    let ((stale, path), (fresh, _)) = (remember("Green"), remember("Black"));
    refused(&ann, &stale, "has changed");

    let request = json!({ "path": path, "state": "active" });
    let call = json!({ "name": "update_memory", "arguments": request });
    let said = Program::start(&ann, &[]).ask(
        "tools/call",
        &json!({ "name": "call_operation", "arguments": call }),
    );
    assert!(said.to_string().contains("only a person"), "{said}");

    ok(&ann, &fresh);
    assert!(ok(&ann, "recall --wait Black").contains("Black"));
}

#[test]
fn an_agent_changes_no_shared_skill_directly() {
    const WORDS: &str = "publish the skill for approval";
    let home = Home::new();
    let node = home.start();
    let ann = node.cli_with(&key(&node, "ann"));
    let agent = node.cli_with(&ok(&ann, "delegate coder write /"));
    write(&agent, "/x/shared/a/SKILL.md", "planted");
    ok(&agent, "mkdir /skills");
    refused(&agent, "mv /x/shared /skills/shared", WORDS);
    write(&ann, "/skills/shared/a/SKILL.md", "real");
    ok(&agent, "ln -s /skills/shared/a /link");
    for line in [
        "write /skills/shared/a/SKILL.md planted",
        "write /link/SKILL.md planted",
        "write -p /skills/shared/b/SKILL.md planted",
        "ln /skills/shared/a/SKILL.md /mine",
        "mv /x/shared/a /skills/shared/b",
        "rm -r /skills",
    ] {
        refused(&agent, line, WORDS);
    }
    assert_eq!(ok(&agent, "cat /skills/shared/a/SKILL.md"), "real");
}

#[test]
fn a_text_that_another_changed_while_pending_is_approved_only_by_its_etag() {
    let home = Home::new();
    let node = home.start();
    let ann = node.cli_with(&key(&node, "ann"));
    let [coder, reviewer] = ["coder", "reviewer"]
        .map(|name| node.cli_with(&ok(&ann, &format!("delegate {name} write /"))));
    let remember = |text: &str| format!("remember {text} --scope global --name tea --pending");
    let path = ok(&coder, &remember("Green"));
    let approve = format!("memories approve {path}");
    // Both agents act for Ann.
    refused(&reviewer, &approve, OWN_CHAIN);

    ok(&coder, &remember("Black"));
    ok(&ann, &format!("memories pin {path}"));
    refused(&ann, &approve, "since it became pending");
    let stat = answer(&ann, &format!("stat {path}"));
    let etag = stat["etag"].as_str().unwrap();
    ok(&ann, &format!("{approve} --if-match {etag}"));

    // She has seen her own correction.
    ok(&coder, &remember("White"));
    ok(&ann, &remember("Oolong"));
    ok(&ann, &approve);
}
