//! Tests the reviewer's side of proposals: the list, the decisions and their events.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::process::Command;
use std::sync::Barrier;

use nexus_tests::{Cli, Cluster, Home, Http, run};
use serde_json::{Value, json};

use crate::automation::{Receiver, enable, until};
use crate::erase::{MARKER, assert_nowhere};
use crate::mcp::Program;
use crate::proposing::proposing_key;
use crate::sharing::{key, ok, refused};

const UNSEEN: &str = "have not seen";

#[track_caller]
fn all(cli: &Cli, script: &str) {
    for line in script.split("; ") {
        ok(cli, line);
    }
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    assert!(
        parts.iter().all(|part| text.contains(part)),
        "{parts:?} in {text}"
    );
}

fn own(agent: &Cli) -> Value {
    serde_json::from_str(&ok(agent, "proposals status --json")).unwrap()
}

fn id_of(agent: &Cli) -> String {
    own(agent)["id"].as_str().unwrap().to_owned()
}

fn review(http: &Http, id: &str) -> Value {
    let request = json!({"id": id, "diffs": true});
    http.post("/api/v2/proposals/review", &request).ok().json()
}

#[test]
fn only_what_was_shown_is_accepted_and_it_keeps_its_author() {
    for splits in ["sync", "zones split /p/b"] {
        let home = Home::new();
        let node = home.start();
        let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
        all(
            &admin,
            &format!("write -p /p/a/f one; write -p /p/b/g one; {splits}"),
        );
        let agent = node.cli_with(&ok(&ann, "delegate agent:coder propose /p"));
        all(&agent, "write /p/a/f two; write /p/b/g two");
        let (id, listed) = (id_of(&agent), ok(&ann, "proposals"));
        assert_has(
            &listed,
            &[&id, "open", "agent:coder", "for user:ann", "2 changes"],
        );

        let (show, accept) = (
            format!("proposals show {id}"),
            format!("proposals accept {id}"),
        );
        refused(&ann, &accept, UNSEEN);
        assert_has(
            &ok(&ann, &show),
            &["modified", "/p/a/f", "/p/b/g", "-one", "+two"],
        );
        assert!(!ok(&ann, &show).contains("@root"));
        ok(&agent, "write /p/b/g sneaked");
        refused(&ann, &accept, "/p/b/g");
        refused(&ann, &format!("{accept} /p/c"), "changes nothing");
        assert_has(
            &ok(&ann, &format!("{accept} /p/a")),
            &["partly accepted", "1 left"],
        );
        assert_eq!(
            [ok(&admin, "cat /p/a/f"), ok(&admin, "cat /p/b/g")],
            ["two", "one"]
        );

        assert_has(&ok(&ann, &show), &["+sneaked"]);
        ok(&ann, &format!("{accept} -m thanks"));
        assert_eq!(ok(&admin, "cat /p/b/g"), "sneaked");
        assert_eq!(ok(&ann, "proposals"), "");
        assert_has(
            &ok(&agent, "proposals status"),
            &["empty", "accepted by user:ann", "thanks"],
        );
        assert_has(&ok(&admin, "history /p/a/f"), &["agent:coder", "user:ann"]);

        let author = own(&agent)["author"].as_str().unwrap().to_owned();
        ok(&admin, &format!("undo --actor {author}"));
        assert_eq!(
            [ok(&admin, "cat /p/a/f"), ok(&admin, "cat /p/b/g")],
            ["one", "one"]
        );
    }
}

#[test]
fn an_mcp_agent_is_told_that_it_proposes_and_reads_its_verdicts() {
    let home = Home::new();
    let node = home.start();
    let secret = proposing_key(&node, "coder");
    let (admin, agent) = (node.cli(), node.cli_with(&secret));
    let (mut model, mut assistant) = (Program::start(&agent, &[]), Program::start(&admin, &[]));
    let has_tool = |it: &mut Program| {
        let tools = it.ask("tools/list", &json!({}));
        let mut tools = tools["result"]["tools"].as_array().unwrap().iter();
        tools.any(|tool| tool["name"] == "proposal")
    };
    assert!(has_tool(&mut model) && !has_tool(&mut assistant));
    let write = json!({"name": "write", "arguments": {"path": "/plan", "content": "draft"}});
    assert_has(
        &model.ask("tools/call", &write).to_string(),
        &["until a person accepts"],
    );
    assert_has(
        &model.tool("proposal", &json!({"title": "a\nb"})),
        &["one line"],
    );
    assert_has(
        &model.tool("proposal", &json!({"title": "A plan"})),
        &["waits for a person"],
    );
    assert_has(&ok(&admin, "proposals"), &["submitted", "A plan"]);

    let id = id_of(&agent);
    let token = review(&node.http(), &id)["review"]["token"].clone();
    let accept = json!({"name": "accept_proposal", "arguments": {"id": id, "reviewed": token}});
    assert_has(
        &assistant.tool("call_operation", &accept),
        &["only a person"],
    );
    admin.ok(["proposals", "return", &id, "-m", "Name the date"]);
    assert_has(
        &model.tool("proposal", &json!({})),
        &["sent back by user:admin: Name the date"],
    );

    let reject = format!("proposals reject {id}");
    ok(&admin, &format!("proposals show {id}"));
    ok(&agent, "write /more work");
    refused(&admin, &reject, UNSEEN);
    ok(&admin, &format!("proposals show {id}"));
    assert_has(&ok(&admin, &reject), &["rejected", "2 changes"]);
    assert_eq!([ok(&agent, "ls /"), ok(&admin, "ls /")], ["", ""]);
    drop((model, assistant));

    node.kill();
    let node = home.start();
    let agent = node.cli_with(&secret);
    let rejection = own(&agent)["decisions"][0].clone();
    assert_eq!(rejection["verdict"], "rejected");
    assert_eq!(
        ok(&agent, &format!("cat /more --at {}", rejection["revision"])),
        "work"
    );
}

#[test]
fn a_reviewer_sees_and_decides_only_what_their_roles_allow() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    let [ann, vic] = ["ann", "vic"].map(|name| key(&node, name));
    let agent = node.cli_with(&ok(&admin, "delegate agent:coder propose /"));
    all(
        &admin,
        "mkdir /team; mkdir /hr; restrict /team; restrict /hr; \
         share /team --with ann --as editor; share /team --with vic --as viewer",
    );
    all(&agent, "write /team/note hello; write /hr/zebra zebra");
    let id = id_of(&agent);
    let sibling = ok(&admin, "delegate agent:checker write /");
    let token = review(&node.http(), &id)["review"]["token"].clone();
    let whole = json!({"id": id, "reviewed": token});
    for (key, status) in [(&sibling, 403), (&vic, 404)] {
        let http = node.http().with_key(key);
        assert_eq!(http.post("/api/v2/proposals/accept", &whole).status, status);
        assert_eq!(
            http.post("/api/v2/proposals/review", &json!({"id": id}))
                .status,
            status
        );
    }
    assert_eq!(ok(&node.cli_with(&vic), "proposals"), "");
    refused(
        &agent,
        &format!("proposals accept {id} --reviewed x"),
        "only a person",
    );

    let seen = review(&node.http().with_key(&ann), &id);
    assert!(!seen.to_string().contains("zebra"), "{seen}");
    assert_eq!(
        [&seen["proposal"]["files"], &seen["proposal"]["hidden"]],
        [1, 1]
    );
    let ann = node.cli_with(&ann);
    assert_has(
        &ok(&ann, &format!("proposals show {id}")),
        &["may not read", "+hello"],
    );
    assert!(!ann.fails(["proposals", "accept", &id]).contains("zebra"));
    refused(
        &ann,
        &format!("proposals reject {id} --force"),
        "may not make",
    );
    ok(&ann, &format!("proposals accept {id} /team"));
    assert_eq!([ok(&admin, "ls /team"), ok(&admin, "ls /hr")], ["note", ""]);
    assert_eq!(ok(&ann, "proposals"), "");
}

#[test]
fn a_revoked_key_a_deleted_directory_and_a_second_reviewer_are_reported() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    let agent = node.cli_with(&secret);
    all(&admin, "write -p /d/f one; write /g one");
    all(&agent, "write /d/f two; write /g two");
    let (id, http) = (id_of(&agent), node.http());
    let (show, accept) = (
        format!("proposals show {id}"),
        format!("proposals accept {id}"),
    );
    let before = review(&http, &id);
    ok(&admin, &show);
    ok(&admin, &format!("keys revoke {id}"));
    refused(&admin, &accept, "revoked");
    let entry = &before["review"]["entries"][0];
    let only = json!([{"path": entry["path"], "digest": entry["digest"]}]);
    let token = &before["review"]["token"];
    for unwarned in [
        json!({"id": id, "reviewed": token}),
        json!({"id": id, "only": only}),
    ] {
        let refusal = http.post("/api/v2/proposals/accept", &unwarned);
        assert_has(&refusal.text(), &["nothing was accepted", "revoked"]);
    }

    ok(&admin, "rm -r /d");
    let stale = json!({"id": id, "reviewed": before["review"]["token"]});
    assert_eq!(http.post("/api/v2/proposals/accept", &stale).status, 409);
    let stale = json!({"id": id, "version": before["proposal"]["version"]});
    assert_eq!(http.post("/api/v2/proposals/reject", &stale).status, 409);
    assert_eq!(
        http.post("/api/v2/proposals/accept", &json!({"id": id}))
            .status,
        400
    );
    assert_has(&ok(&admin, "proposals"), &["conflict", "revoked"]);
    assert_has(&ok(&admin, &show), &["conflict at /d"]);
    refused(&admin, &accept, "conflicts");
    assert_eq!([ok(&admin, "ls /"), ok(&admin, "cat /g")], ["g", "one"]);

    let request = json!({"id": id, "strategy": "ours"});
    let now = http.post("/api/v2/proposals/review", &request).ok().json();
    let accepting = json!({"id": id, "strategy": "ours", "reviewed": now["review"]["token"]});
    let rejecting = json!({"id": id, "version": now["proposal"]["version"]});
    let start = &Barrier::new(2);
    let [accepted, rejected] = std::thread::scope(|scope| {
        let decisions = [("accept", accepting), ("reject", rejecting)];
        let threads = decisions.map(|(verb, request)| {
            let http = node.http().with_key(&key(&node, verb));
            scope.spawn(move || {
                start.wait();
                http.post(&format!("/api/v2/proposals/{verb}"), &request)
            })
        });
        threads.map(|thread| thread.join().unwrap())
    });
    let (winner, loser, content) = match accepted.status {
        200 => (accepted, rejected, "two"),
        _ => (rejected, accepted, "one"),
    };
    assert_eq!((winner.status, loser.status), (200, 409));
    assert_has(&loser.text(), &["already decided"]);
    assert_eq!(ok(&admin, "cat /g"), content);
}

#[test]
fn automation_hears_once_that_a_proposal_waits_and_then_of_its_acceptance() {
    let (home, receiver, files) = (Home::new(), Receiver::start(), Receiver::start());
    let node = home.start_with(&[("NEXUS_OUTBOUND_HOSTS", "127.0.0.1")]);
    let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
    let agent = node.cli_with(&ok(&admin, "delegate agent:coder propose /"));
    all(
        &admin,
        "write -p /co/docs/old x; write -p /co/hr/pay x; restrict /co/hr; zones split /co",
    );
    let text = "on: { files: { paths: /co/docs, kinds: [proposal_decided] } }\nsteps:\n\
        - write: { path: /seen, append: true, content: '{{ event.proposal.verdict }} ' }";
    enable(&ann, "/.nexus/workflows/note.yaml", text);
    let kinds = "--kind proposal_waiting,proposal_decided";
    ok(
        &ann,
        &format!("webhooks add reviews {} {kinds}", receiver.url),
    );
    ok(
        &ann,
        &format!("webhooks add files {} --path /co", files.url),
    );
    let next = |it: &Receiver| it.next().1.parse::<Value>().unwrap();

    all(
        &agent,
        "write /co/hr/pay y; write /co/docs/new x; write /co/docs/new y",
    );
    let (waiting, id) = (next(&receiver), id_of(&agent));
    assert_eq!(waiting["type"], "nexus.proposal_waiting");
    assert_eq!(waiting["data"]["paths"], json!(["/co/docs"]));
    assert_eq!(waiting["data"]["proposal"]["id"], id);
    all(
        &agent,
        "write /co/docs/old y; proposals submit Tidy; proposals submit Tidy",
    );
    let submitted = next(&receiver);
    assert_eq!(submitted["data"]["proposal"]["title"], "Tidy");
    assert_eq!(
        submitted["data"]["paths"],
        json!(["/co/docs", "/co/docs/old"])
    );

    all(
        &admin,
        &format!("proposals show {id}; proposals accept {id}"),
    );
    let decided = next(&receiver);
    assert_eq!(decided["data"]["proposal"]["verdict"], "accepted");
    assert_eq!(
        decided["data"]["paths"],
        json!(["/co/docs/new", "/co/docs/old"])
    );
    assert_has(&next(&files).to_string(), &["/co/docs/", "user:admin"]);
    until(&ann, "cat /seen", |seen| seen == "accepted ");
}

#[test]
fn an_object_that_an_s3_client_proposes_waits_for_its_acceptance() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "loader")));
    ok(&admin, "mkdir /reports");
    let made: Value = serde_json::from_str(&ok(&agent, "s3 credentials --json")).unwrap();
    let user = ["access_key_id", "secret_access_key"].map(|it| made[it].as_str().unwrap());
    let s3 = |options: &[&str]| {
        run(Command::new("curl")
            .args(["-sf", "--noproxy", "*"])
            .args(["--aws-sigv4", "aws:amz:us-east-1:s3", "-u", &user.join(":")])
            .args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
            .args(options)
            .arg(format!("{}/reports/f", node.url())))
    };
    s3(&[
        "-X",
        "PUT",
        "-H",
        "content-type: text/plain",
        "-d",
        "figures",
    ]);
    assert_eq!(s3(&[]).trim(), "figures");
    assert_eq!(ok(&admin, "ls /reports"), "");
    let id = id_of(&agent);
    all(
        &admin,
        &format!("proposals show {id}; proposals accept {id}"),
    );
    assert_eq!(ok(&admin, "cat /reports/f"), "figures");
}

#[test]
fn a_cluster_reviews_a_proposal_through_any_member() {
    let cluster = Cluster::of(3);
    let admin = cluster.cli(1);
    let patiently = |cli: &Cli, line: &str| cli.ok_patiently(line.split(' ')).trim().to_owned();
    for line in ["write -p /co/f one", "zones split /co"] {
        patiently(&admin, line);
    }
    let secret = patiently(&admin, "keys create coder --agent --rights propose");
    let agent = Cli::new(&format!("http://{}", cluster.doors(2)), &secret);
    cluster.move_zone("co", &[2, 1, 0]);
    for line in ["write /co/f two", "write /top new", "proposals submit Both"] {
        patiently(&agent, line);
    }
    let listed = patiently(&admin, "proposals");
    assert_has(&listed, &["submitted", "2 changes", "Both"]);
    let id = listed.split(' ').next().unwrap();
    assert_has(
        &patiently(&admin, &format!("proposals show {id}")),
        &["+two", "+new"],
    );
    patiently(&admin, &format!("proposals accept {id}"));
    let contents = ["cat /co/f", "cat /top"].map(|line| patiently(&cluster.cli(0), line));
    assert_eq!(contents, ["two", "new"]);
    assert_has(
        &patiently(&agent, "proposals status"),
        &["accepted by user:admin"],
    );
}

#[test]
fn blame_names_the_agent_its_session_and_the_approver() {
    for splits in ["sync", "zones split /p"] {
        let home = Home::new();
        let node = home.start();
        let (admin, ann) = (node.cli(), node.cli_with(&key(&node, "ann")));
        all(&admin, &format!("write -p /p/f old\n; {splits}"));
        let agent = node.cli_with(&proposing_key(&node, "coder"));
        ok(&agent, "--session first write /p/f old\none\n");
        ok(&agent, "--session second write /p/f old\none\ntwo\n");
        let id = id_of(&agent);
        all(&ann, &format!("proposals show {id}; proposals accept {id}"));
        for reader in [&admin, &ann] {
            let blame = ok(reader, "blame /p/f");
            let lines = Vec::from_iter(blame.lines());
            assert_has(lines[0], &["user:admin"]);
            assert_has(lines[1], &["agent:coder", "first", "merged by user:ann"]);
            assert_has(lines[2], &["agent:coder", "second", "merged by user:ann"]);
            assert!(!blame.contains('^'), "{blame}");
            assert!(!ok(reader, "blame /p/f --json").contains("proposal"));
        }
    }
}

#[test]
fn an_erasure_reaches_the_titles_and_comments_about_its_path() {
    let home = Home::new();
    let node = home.start();
    let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
    all(&admin, "write /pay one; write /menu one");
    all(
        &agent,
        &format!("write /pay two; proposals submit {MARKER}"),
    );
    let id = id_of(&agent);
    let accept = format!("proposals show {id}; proposals accept {id} -m {MARKER}");
    all(&admin, &accept);
    ok(&agent, "write /menu two");
    ok(&admin, &format!("proposals return {id} -m unrelated"));
    ok(&admin, "erase /pay --dry-run");
    assert_has(&ok(&agent, "proposals status"), &[MARKER]);

    ok(&admin, "erase /pay --yes");
    assert_has(
        &ok(&agent, "proposals status"),
        &["accepted by", "unrelated"],
    );
    assert_nowhere(&home, MARKER);
}

#[test]
fn a_proposal_that_does_not_fit_into_one_commit_can_be_dropped() {
    let home = Home::new();
    let node = home.start();
    let (admin, secret) = (node.cli(), proposing_key(&node, "coder"));
    let (agent, http) = (node.cli_with(&secret), node.http().with_key(&secret));
    all(&admin, "write -p /co/f one; zones split /co");
    ok(&agent, "write /co/f two");
    let id = id_of(&agent);
    for batch in 0..5 {
        let steps = (0..5_000).map(|file| {
            let path = format!("/modules/{batch}/{file}");
            json!({"op": "write", "path": path, "parents": true, "content": ""})
        });
        let request = json!({"steps": Vec::from_iter(steps)});
        assert_eq!(http.post("/api/v2/batch", &request).status, 200);
    }

    ok(&admin, &format!("proposals reject {id} --force"));
    assert_eq!(
        [ok(&agent, "ls /"), ok(&agent, "cat /co/f")],
        ["co/", "one"]
    );
    assert_eq!(own(&agent)["decisions"][0]["verdict"], "rejected");
    assert_eq!(ok(&admin, "proposals"), "");

    ok(&agent, "write /co/f three");
    all(
        &admin,
        &format!("proposals show {id}; proposals accept {id}"),
    );
    assert_eq!(ok(&admin, "cat /co/f"), "three");
}

#[test]
fn any_single_change_puts_an_empty_proposal_on_the_list() {
    for splits in ["sync", "zones split /co"] {
        let home = Home::new();
        let node = home.start();
        let (admin, agent) = (node.cli(), node.cli_with(&proposing_key(&node, "coder")));
        all(&admin, &format!("write -p /co/d/f one; {splits}"));
        for change in [
            "write /co/d/f two",
            "chmod 700 /co/d",
            "tag add /co/d draft",
            "mkdir /co/new",
            "rm /co/d/f",
        ] {
            ok(&agent, change);
            let id = id_of(&agent);
            assert_has(&ok(&admin, "proposals"), &[&id, "1 change"]);
            all(
                &admin,
                &format!("proposals show {id}; proposals accept {id}"),
            );
            assert_eq!(ok(&admin, "proposals"), "", "{change}");
        }
    }
}
