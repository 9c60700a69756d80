//! Tests how administrators and other programs inspect permissions: the log of denied requests, the
//! SQL tables and AuthZEN.

use nexus_tests::{Home, Node};
use serde_json::{Value, json};

use super::{key, ok, refused};

/// Each denied request is recorded with its caller and reason, even if the caller received "no such
/// file". Requests for missing files, and files omitted from a search, are not recorded.
#[test]
fn refusals_are_on_record() {
    let home = Home::new();
    let node = home.start();
    ok(&node.cli(), "write -p /private/f word");
    ok(&node.cli(), "restrict /private");
    let bobs = key(&node, "bob");
    let (bob, http) = (node.cli_with(&bobs), node.http().with_key(&bobs));
    bob.run(["grep", "word", "/"]);
    assert_eq!(http.read("/missing").status, 404);
    assert!(!http.read("/private/f").text().contains("shared"));
    http.rpc("read", &json!({"path": "/private/f"}));
    refused(&bob, "refusals", "rights");
    http.with_key("sk-wrong").read("/f");
    node.cli().ok(["keys", "revoke", &bobs]);
    assert!(!http.read("/f").text().contains("bob"));
    node.kill();

    let node = home.start();
    let trail = ok(&node.cli(), "refusals");
    let hidden = ("user:bob", "not shared with you (path: /private/f");
    let expected = [
        ("user:bob", "is revoked"),
        ("an anonymous caller", "invalid, expired or revoked"),
        ("user:bob", "administer"),
        hidden,
        hidden,
    ];
    assert_eq!(trail.lines().count(), expected.len(), "{trail}");
    for (line, (who, why)) in trail.lines().zip(expected) {
        assert!(
            line.contains(who) && line.contains(why) && !line.contains("sk-wrong"),
            "{line}"
        );
    }
}

#[test]
fn roles_are_tables_and_can_be_watched() {
    let home = Home::new();
    let node = home.start();
    let (admin, began) = (node.cli(), node.http().revision());
    for line in [
        "users add ann",
        "users add bob",
        "mkdir /d",
        "group add eng ann bob",
        "share /d --with eng",
        "records wait",
        "group remove eng bob",
        "mv /d /e",
    ] {
        ok(&admin, line);
    }
    let report = "-- who may\nselect path, role, member from grants join memberships on subject = 'group:' || group_name";
    for _ in 0..2 {
        ok(&admin, "records wait");
        assert_eq!(
            admin
                .ok(["sql", "--csv", report])
                .lines()
                .skip(1)
                .collect::<Vec<_>>(),
            ["/e,viewer,user:ann"]
        );
        ok(&admin, "records rebuild");
    }
    let http = node.http();
    let watch = |after: &Value| {
        http.get(&format!("/api/v2/relations/changes?after={after}"))
            .ok()
            .json()
    };
    let page = watch(&began.into());
    assert_eq!(
        (
            &page["changes"][3]["relationship"],
            &page["changes"][3]["deleted"]
        ),
        (&json!("group:eng#member@user:bob"), &json!(true))
    );
    std::thread::scope(|scope| {
        let next = scope.spawn(|| watch(&page["revision"]));
        ok(&admin, "group add ops ann");
        assert_eq!(
            next.join().unwrap()["changes"][0]["relationship"],
            "group:ops#member@user:ann"
        );
    });
}

fn with_documents(home: &Home) -> Node<'_> {
    let node = home.start_with(&[("NEXUS_PUBLIC_URL", "https://nexus.example/")]);
    let admin = node.cli();
    let schema = "caveat early(hour int) { hour < 12 }\n definition doc { relation reader: user | user with early\n relation banned: user\n permission read = reader - banned }";
    admin.ok_with_input(["relations", "schema", "-"], schema.as_bytes());
    ok(
        &admin,
        "relations write doc:1#reader@user:ann doc:2#reader@user:ann[early] doc:1#reader@user:bob doc:1#banned@user:bob",
    );
    assert_eq!(
        ok(&admin, "relations expand doc:1#read"),
        "(doc:1#reader - doc:1#banned)"
    );
    for line in ["mkdir /d", "restrict /", "share /d --with ann"] {
        ok(&admin, line);
    }
    let known = node
        .http()
        .without_key()
        .get("/.well-known/authzen-configuration")
        .ok()
        .json();
    assert_eq!(
        known["access_evaluation_endpoint"],
        "https://nexus.example/access/v1/evaluation"
    );
    node
}

#[test]
fn gateways_ask_by_authzen() {
    let home = Home::new();
    let node = with_documents(&home);
    let thing = |kind: &str, id: &str| json!({"type": kind, "id": id});
    let ask = |at: &str, mut body: Value| {
        (body["subject"], body["action"]) = (
            thing("user", "ann"),
            json!({"name": "read", "properties": {}}),
        );
        node.http().post(&format!("/access/v1/{at}"), &body)
    };
    assert_eq!(
        ask("evaluation", json!({"resource": thing("doc", "1")}))
            .ok()
            .json()["decision"],
        true
    );
    assert_eq!(ask("evaluation", json!({})).status, 400);
    let many = [
        ("file", "/d"),
        ("doc", "2"),
        ("file", "/"),
        ("unknown", "1"),
        ("doc", "1"),
    ]
    .map(|(kind, id)| json!({"resource": thing(kind, id)}));
    for (semantic, expected) in [
        ("execute_all", json!([true, false, false, false, true])),
        ("deny_on_first_deny", json!([true, false])),
    ] {
        let answer = ask(
            "evaluations",
            json!({"evaluations": many, "options": {"evaluations_semantic": semantic}}),
        )
        .ok()
        .json();
        let decisions = answer["evaluations"]
            .as_array()
            .unwrap()
            .iter()
            .map(|one| one["decision"].clone());
        assert_eq!(decisions.collect::<Value>(), expected);
    }
    let page = |token: &Value| {
        ask("search/resource", json!({"resource": {"type": "doc"}, "context": {"hour": 9}, "page": {"limit": 1, "token": token}})).ok().json()
    };
    assert_eq!(
        page(&page(&Value::Null)["page"]["next_token"])["results"],
        json!([thing("doc", "2")])
    );
    for resource in [thing("doc", "1"), thing("file", "/d")] {
        assert_eq!(
            ask("search/subject", json!({"resource": resource}))
                .ok()
                .json()["results"],
            json!([thing("user", "ann")])
        );
    }
    ok(&node.cli(), "users add ann");
    ok(&node.cli(), "users disable ann");
    assert_eq!(
        ask("evaluation", many[4].clone()).ok().json()["decision"],
        false
    );
}
