//! Tests for access control on personal directories of memories and trajectories, and on the system
//! skills.

use nexus_tests::{Cli, Home, Node};
use serde_json::json;

use super::{answer, write};
use crate::automation::{enable, until};
use crate::sharing::{key, ok, refused};

const OPEN: (&str, &str) = ("NEXUS_PERSONAL_DIRECTORIES", "open");
const RESERVED: &str = "reserved";

fn hana_and_eve(node: &Node<'_>) -> [Cli; 2] {
    ["hana", "eve"].map(|name| node.cli_with(&key(node, name)))
}

/// Runs a command and returns its standard output, regardless of the exit status.
fn printed(cli: &Cli, line: &str) -> String {
    String::from_utf8(cli.run(line.split(' ')).stdout).unwrap()
}

fn recalls(cli: &Cli, word: &str) -> bool {
    printed(cli, &format!("recall --wait --scope all {word}")).contains(word)
}

#[track_caller]
fn assert_hidden(cli: &Cli, word: &str) {
    for line in [
        "grep WORD /",
        "search --wait WORD",
        "recall --scope all WORD",
    ] {
        assert_eq!(printed(cli, &line.replace("WORD", word)), "", "{line}");
    }
}

#[test]
fn a_colleague_cannot_read_plant_or_erase_personal_memories() {
    let home = Home::new();
    let node = home.start();
    let keys = ["hana", "eve"].map(|name| key(&node, name));
    let [hana, eve] = keys.each_ref().map(|key| node.cli_with(key));
    ok(&eve, "remember Eve is first");
    let memory = ok(&hana, "remember The marker is walrus");
    let then = node.http().revision();
    node.kill();

    let node = home.start();
    let [hana, eve] = keys.each_ref().map(|key| node.cli_with(key));
    assert_hidden(&eve, "walrus");
    assert!(!ok(&eve, "log").contains("hana"));
    write(&eve, "/tip.md", "planted");
    for line in [
        "write /memories/users/hana/tip.md planted",
        "mv /tip.md /memories/users/hana/tip.md",
        "ln /tip.md /memories/users/hana/tip.md",
        &format!("forget {memory}"),
        &format!("ln {memory} /mine.md"),
        "cp -r nx:/memories nx:/copy",
        "mv /memories/users/hana /mine",
        "mv /memories/users /mine",
        "rm -r /memories",
        "restrict /memories",
        "share /memories/users --with hana --as denied",
    ] {
        eve.fails(line.split(' '));
    }
    assert!(recalls(&hana, "walrus") && !recalls(&hana, "planted"));

    ok(&hana, "share /memories/users/hana --with eve");
    assert!(recalls(&eve, "walrus"));
    ok(&hana, "unshare /memories/users/hana --with eve");
    let removal = answer(&hana, "rm -r /memories/users/hana");
    refused(&eve, &format!("cat {memory} --at {then}"), "no such file");
    refused(&eve, "mkdir /memories/users/hana", RESERVED);
    ok(&hana, &format!("undo {}", removal["revision"]));
    assert!(recalls(&hana, "walrus") && !recalls(&eve, "walrus"));
    ok(&hana, &format!("forget {memory}"));
}

#[test]
fn nobody_takes_the_place_of_a_personal_directory_or_of_its_parents() {
    let home = Home::new();
    let node = home.start();
    let eves = key(&node, "eve");
    let (hana, eve) = (node.cli_with(&key(&node, "hana")), node.cli_with(&eves));
    ok(&node.cli(), "memories register /team");
    write(&eve, "/x/users/hana/tip.md", "planted");
    ok(&eve, "mkdir /p");
    for root in ["/memories", "/trajectories", "/p/memories"] {
        for line in ["mv /x ROOT", "cp -r nx:/x nx:ROOT", "fork /x ROOT"] {
            refused(&eve, &line.replace("ROOT", root), RESERVED);
        }
        ok(&eve, &format!("mkdir {root}"));
    }
    for root in ["/memories", "/trajectories", "/p/memories", "/team"] {
        refused(&eve, &format!("mv /x/users {root}/users"), RESERVED);
        ok(&eve, &format!("mkdir {root}/users"));
        for line in [
            "mkdir ROOT/users/hana",
            "write -p ROOT/users/hana/tip.md planted",
            "write ROOT/users/hana planted",
            "ln -s /x/users/hana ROOT/users/hana",
            "mv /x/users/hana ROOT/users/hana",
            "mkdir -p ROOT/agents/fixer~user:hana",
        ] {
            refused(&eve, &line.replace("ROOT", root), RESERVED);
        }
    }
    refused(&eve, "mkdir /memories/users/hired-later", RESERVED);
    refused(&eve, "mv /memories /y", RESERVED);
    refused(&eve, "mv /x /memories --exchange", RESERVED);
    refused(&eve, "ln -s /x /memories/agents", RESERVED);
    let batch = json!({"steps": [
        {"op": "mkdir", "path": "/y/users/hana", "parents": true},
        {"op": "rename", "from": "/y", "to": "/p/trajectories"},
    ]});
    let http = node.http().with_key(&eves);
    assert_eq!(http.post("/api/v2/batch", &batch).status, 403);
    // A source tree may have such names.
    write(&eve, "/src/memories/users/model/a.rs", "");

    write(&hana, "/memories/users/hana/by-hand.md", "It is a walrus");
    ok(&hana, "remember Another walrus --in /team");
    refused(
        &hana,
        "remember A walrus --in /memories/zone",
        "would not be private",
    );
    assert!(recalls(&hana, "walrus"));
    assert_hidden(&eve, "walrus");

    ok(&eve, "mkdir -p /q/open");
    ok(&eve, "ln -s /q/open /q/memories");
    let agent = node.cli_with(&ok(&hana, "delegate fixer write /q"));
    refused(&agent, "remember A walrus", "symbolic link");
}

#[test]
fn remembering_works_where_the_root_is_restricted() {
    let home = Home::new();
    let node = home.start();
    let ([hana, eve], admin) = (hana_and_eve(&node), node.cli());
    ok(&admin, "restrict /");
    ok(&hana, "remember A walrus --name animals/first");
    ok(&eve, "remember A heron");
    let id = ok(&hana, "trajectories start feed-the-walrus");
    ok(&hana, &format!("trajectories step {id} fed"));
    assert!(recalls(&hana, "walrus") && recalls(&eve, "heron"));
    assert_hidden(&eve, "walrus");
    for line in [
        "write /memories/tip.md x",
        "mkdir /memories/zone",
        "mkdir /x",
    ] {
        refused(&eve, line, "your role");
    }

    ok(&hana, "agents register helper");
    let helper = ok(&admin, "keys create helper --agent --rights read-write");
    let helper = node.cli_with(&helper);
    ok(&helper, "remember An otter");
    ok(&helper, "remember A badger --scope user");
    assert!(recalls(&helper, "walrus") && !recalls(&helper, "heron"));
    assert!(recalls(&hana, "otter") && recalls(&hana, "badger"));
    assert_hidden(&eve, "otter");
    ok(&admin, "write -p /board/minutes merger");
    ok(&admin, "fork /board /memories/users/hana/.run-x");
    refused(
        &helper,
        "cat /memories/users/hana/.run-x/minutes",
        "no such file",
    );
    ok(
        &hana,
        "share /memories/users/hana --with agent:helper --as denied",
    );
    assert!(!recalls(&helper, "walrus"));

    ok(&admin, "share /trajectories --with eve --as denied");
    refused(&eve, "trajectories start anything", "your role");
}

#[test]
fn an_agent_keeps_its_memories_and_trajectories_across_delegations() {
    let home = Home::new();
    let node = home.start();
    let [hana, eve] = hana_and_eve(&node);
    ok(&eve, "mkdir /project");
    let delegate = |user| node.cli_with(&ok(user, "delegate agent:fixer write /project"));
    let first = delegate(&hana);
    let memory = ok(&first, "remember A walrus");
    assert!(memory.starts_with("/project/memories/agents/fixer~user:hana/"));
    let id = ok(&first, "trajectories start feed-the-walrus");

    let second = delegate(&hana);
    assert!(ok(&second, "recall --wait walrus").contains(&memory));
    ok(&second, &format!("trajectories end {id}"));
    let namesake = delegate(&eve);
    assert_hidden(&eve, "walrus");
    assert!(!recalls(&namesake, "walrus"));
    assert_eq!(ok(&namesake, "trajectories list"), "");
    refused(
        &namesake,
        &format!("trajectories show {id}"),
        "no such file",
    );
}

#[test]
fn existing_directories_stay_as_they_are_and_a_setting_opens_new_ones() {
    let home = Home::new();
    let node = home.start_with(&[OPEN]);
    let keys = ["hana", "eve"].map(|name| key(&node, name));
    let [hana, eve] = keys.each_ref().map(|key| node.cli_with(key));
    ok(&hana, "remember A walrus");
    let id = ok(&hana, "trajectories start feed-it");
    assert!(recalls(&eve, "walrus"));
    ok(&eve, &format!("trajectories feedback {id} good"));
    write(&eve, "/skills/system/a/SKILL.md", "x");
    // Where earlier versions kept it.
    ok(
        &hana,
        &format!("mv /trajectories/users/hana/{id}.jsonl /trajectories/"),
    );
    node.stop();

    let node = home.start();
    let [hana, eve] = keys.each_ref().map(|key| node.cli_with(key));
    ok(&hana, "remember An otter");
    ok(&eve, "remember A heron");
    assert!(recalls(&eve, "otter") && !recalls(&hana, "heron"));
    ok(&hana, &format!("trajectories end {id}"));
    assert!(ok(&eve, "trajectories list").contains(&id));
    ok(&hana, "restrict /memories/users/hana");
    assert!(!recalls(&eve, "otter"));
}

#[test]
fn only_administrators_change_the_skills_of_the_system() {
    const WORDS: &str = "only administrators";
    let home = Home::new();
    let node = home.start();
    let eve = node.cli_with(&key(&node, "eve"));
    write(&eve, "/x/system/a/SKILL.md", "planted");
    refused(&eve, "mv /x /skills", RESERVED);
    refused(&eve, "ln -s /x /skills", RESERVED);
    refused(&eve, "write -p /skills/system/a/SKILL.md planted", WORDS);
    ok(&eve, "mkdir /skills");
    refused(&eve, "restrict /skills", "only owners and administrators");
    ok(&eve, "snapshot create /skills before");
    write(&node.cli(), "/skills/system/a/SKILL.md", "real");
    for line in [
        "write /skills/system/a/SKILL.md planted",
        "ln /skills/system/a/SKILL.md /mine",
        "mv /x/system/a /skills/system/b",
        "mv /skills/system /y",
        "rm -r /skills",
    ] {
        refused(&eve, line, WORDS);
    }
    refused(&eve, "mv /skills /y", RESERVED);
    refused(&eve, "snapshot restore before", WORDS);
    assert_eq!(ok(&eve, "cat /skills/system/a/SKILL.md"), "real");
}

#[test]
fn the_shipped_inbox_shows_a_restricted_document_to_nobody_new() {
    let home = Home::new();
    let node = home.start();
    let [hana, eve] = hana_and_eve(&node);
    let workflow = include_str!("../../../deploy/workflows/inbox.yaml");
    let contract = include_bytes!("../../samples/documents/contract.pdf");
    for (top, restricted, filed) in [
        ("/hr", "/hr", "/hr/archive"),
        ("/desk", "/desk/inbox", "/desk/inbox/archive"),
    ] {
        ok(&hana, &format!("mkdir -p {top}/inbox"));
        ok(&hana, &format!("restrict {restricted}"));
        enable(
            &hana,
            &format!("{top}/.nexus/workflows/inbox.yaml"),
            workflow,
        );
        hana.ok_with_input(["write", &format!("{top}/inbox/contract.pdf")], contract);
        let remembered = format!("grep {filed}/contract.pdf /memories");
        until(&hana, &remembered, |found| found.contains(filed));
        assert_eq!(
            ok(&hana, &format!("ls {filed}")),
            "contract.pdf\ncontract.txt"
        );
    }
    assert!(recalls(&hana, "contract"));
    assert_eq!(printed(&eve, "find / -name contract.*"), "");
    assert_hidden(&eve, "contract");
}
