//! Tests that an agent can neither destroy what others wrote nor shorten its retention.

use nexus_tests::{Cli, Home};

use crate::automation::until;
use crate::sharing::{key, ok, refused};

const DELEGATE: &str = "delegate agent:writer write /";
const EXPIRED: &[u8] = b"---\nforget_after: 2020-01-01\n---\nexpired";

#[track_caller]
fn run(cli: &Cli, lines: &str) {
    for line in lines.split("; ") {
        ok(cli, line);
    }
}

#[test]
fn an_agent_forgets_only_what_it_wrote() {
    let home = Home::new();
    let node = home.start();
    let hana = node.cli_with(&key(&node, "hana"));
    let agent = node.cli_with(&ok(&hana, DELEGATE));
    let ways = [
        "stat @",
        "write @ x",
        "rm @",
        "rm @; write @ x",
        "write @.new x; mv @.new @",
    ];
    for (number, way) in ways.into_iter().enumerate() {
        let path = format!("/memories/zone/{number}.md");
        ok(&hana, &format!("write -p {path} mine"));
        run(&agent, &way.replace('@', &path));
        refused(&agent, &format!("forget {path}"), "somebody else wrote");
        ok(&hana, &format!("forget {path}"));
    }
    let forget = format!("forget {}", ok(&agent, "remember walnuts --scope zone"));
    let namesake = node.cli_with(&ok(&node.cli(), DELEGATE));
    refused(&namesake, &forget, "somebody else wrote");
    ok(&node.cli_with(&ok(&hana, DELEGATE)), &forget);
}

#[test]
fn an_expiry_from_an_agent_erases_only_its_own_text() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let agent = node.cli_with(&ok(&admin, DELEGATE));
    run(
        &admin,
        "write -p /memories/zone/a.md mine; write /memories/zone/b.md mine",
    );
    ok(&agent, "write /memories/zone/own.md its");
    ok(&admin, "snapshot create / before");
    admin.ok_with_input(["write", "/memories/zone/note.md"], EXPIRED);
    ok(&agent, "mv /memories/zone/note.md /memories/zone/b.md");
    for path in ["/memories/zone/a.md", "/memories/zone/own.md"] {
        agent.ok_with_input(["write", path], EXPIRED);
    }
    admin.run(["recall", "--wait", "expired"]);
    until(&admin, "ls /memories/zone", |said| !said.contains(".md"));
    let before = |name| ok(&admin, &format!("cat /memories/zone/{name}.md --at before"));
    assert_eq!(["a", "b", "own"].map(before), ["mine", "mine", ""]);

    let lasting = ok(&agent, "remember walnuts");
    assert_eq!(ok(&agent, "remember walnuts --ttl 1h"), lasting);
    assert!(!ok(&agent, &format!("cat {lasting}")).contains("forget_after"));
}

#[test]
fn an_agents_moves_and_versions_do_not_shorten_retention() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let agent = node.cli_with(&ok(&admin, DELEGATE));
    run(&admin, "mkdir /tmp; retention set /tmp --max-versions 1");
    for path in ["/file", "/dir/sub/a", "/linked", "/by-person"] {
        ok(&admin, &format!("write -p {path} mine"));
    }
    run(
        &agent,
        "mv /file /tmp/file; mv /dir /tmp/dir; ln /linked /tmp/linked; rm /linked",
    );
    run(
        &admin,
        "mv /by-person /tmp/by-person; write /tmp/pushed mine",
    );
    for name in ["file", "dir/sub/a", "linked", "by-person"] {
        run(&admin, &format!("write /tmp/{name} 2; write /tmp/{name} 3"));
    }
    run(&agent, "write /tmp/pushed 2; write /tmp/pushed 3");
    // The second pass finds the markers that the first has left.
    run(&admin, "retention run; retention run");
    for name in ["file", "dir/sub/a", "linked", "pushed"] {
        assert_eq!(ok(&admin, &format!("cat /tmp/{name} --version 1")), "mine");
    }
    for (path, version) in [
        ("/tmp/by-person", "1"),
        ("/tmp/file", "2"),
        ("/tmp/pushed", "2"),
    ] {
        admin.fails(["cat", path, "--version", version]);
    }
}

#[test]
fn admin_rights_do_not_let_an_agent_delete_history() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let agent = node.cli_with(&ok(&admin, "keys create bot --agent --rights admin"));
    run(
        &agent,
        "snapshot create / adopted; snapshot create / own; snapshot pin own",
    );
    run(
        &admin,
        "write -p /memories/a.md mine; retention set /memories",
    );
    run(&admin, "snapshot create / theirs; snapshot pin adopted");
    for line in [
        "forget /memories/a.md",
        "erase --yes /memories",
        "retention set /** --max-age 1s",
        "retention remove /memories",
        "backup prune --keep 1",
        "zones restore other --replace",
        "snapshot delete theirs",
        "snapshot unpin adopted",
    ] {
        refused(&agent, line, "an agent cannot");
    }
    run(
        &agent,
        "snapshot unpin own; snapshot delete own; snapshot pin theirs",
    );
    refused(&agent, "snapshot unpin theirs", "an agent cannot");
}

#[test]
fn admin_rights_do_not_let_an_agent_become_somebody_else() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let secret = ok(&admin, "keys create bot --agent --rights admin");
    let agent = node.cli_with(&secret);
    ok(&admin, "users add ann");
    for line in [
        "keys create ann --rights admin",
        "keys create reviewer --agent --rights read-write",
        "keys create reviewer --agent --rights propose",
        "users add bob --email bot@example.org",
        "users set ann --email bot@example.org",
        "users set ann --subject bot",
        "users scim-token",
    ] {
        refused(&agent, line, "an agent cannot");
    }
    let password = serde_json::json!({ "password": "correct horse battery" });
    let http = node.http().with_key(&secret);
    let answer = http
        .request("PUT", "/api/v2/users/ann/password")
        .json(&password)
        .send();
    assert_eq!(answer.status, 403, "{}", answer.text());
    run(&agent, "delegate agent:helper write /; users disable ann");
}

#[test]
fn an_agent_clears_only_its_own_tasks() {
    let home = Home::new();
    let node = home.start();
    let team = crate::undo::team::Team::of(&node);
    run(
        &team.coder,
        "mkdir /q; tasks share /q --submitters everyone; tasks submit /q 1; tasks clear /q --all",
    );
    ok(&team.ann, "tasks submit /q 4711");
    assert!(
        !team
            .coder
            .run(["tasks", "clear", "/q", "--all"])
            .status
            .success()
    );
    assert!(ok(&team.lead, "tasks list /q").contains("4711"));
}
