//! The marker test for proposals: a proposing key changes nothing that is shared and finds no marker,
//! and nobody else finds a marker that it proposes.

use nexus_api::At;
use nexus_tests::{Home, Node};
use serde_json::{Value, json};

use super::caller::Caller;
use super::scene::{self, Scene};
use super::table::{self, Kind, Values};
use super::{Faults, MARKER, find_marker, inodes};
use crate::proposing::proposing_key;
use crate::sharing::{key, ok};

fn try_all(caller: &mut Caller, values: &Values, kinds: &[Kind], faults: &mut Faults) {
    for row in table::rows().filter(|row| kinds.contains(&row.kind)) {
        for request in row.requests(values) {
            let (_, answer) = caller.call(&row.operation, &request);
            faults.look(&format!("{} {request}", row.operation), &answer);
        }
    }
}

/// What the administrator sees of the state that is not in the log of files.
fn shared_state(node: &Node<'_>) -> Vec<String> {
    let lists = [
        "snapshots",
        "workspaces",
        "queues",
        "public-links",
        "shares?path=/team",
    ];
    let http = node.http();
    let mut state = Vec::from(lists.map(|list| http.get(&format!("/api/v2/{list}")).ok().text()));
    // A webhook's position in the log advances with every commit.
    let mut webhooks = http.get("/api/v2/webhooks").ok().json();
    for webhook in webhooks.as_array_mut().unwrap() {
        webhook["revision"].take();
    }
    state.push(webhooks.to_string());
    state
}

#[test]
fn no_operation_lets_a_proposing_key_change_what_is_shared() {
    let (home, mut faults) = (Home::new(), Faults::default());
    let node = home.start_with(&scene::SETTINGS);
    let scene = Scene::play(&node);
    let agent = ok(
        &node.cli_with(&scene.eve),
        "delegate agent:drafter propose /",
    );
    ok(&node.cli_with(&agent), "write /eve/draft mine");
    let (hidden, shared) = (scene.hidden_state(), shared_state(&node));

    // Eve herself could change the last two.
    let mut values = scene.values.clone();
    let paths = values.get_mut("$path").unwrap();
    paths.extend(["/eve/draft", "/team/.nexus/workflows/build.yaml"].map(Value::from));
    let mut caller = Caller::new(&node, &agent);
    try_all(
        &mut caller,
        &values,
        &[Kind::Reads, Kind::Looks],
        &mut faults,
    );
    try_inodes(&node, &agent, &scene, &mut faults);
    try_all(
        &mut caller,
        &values,
        &[Kind::Admin, Kind::Changes],
        &mut faults,
    );

    let faults = Vec::from_iter(faults.0).join("\n");
    assert!(faults.is_empty(), "{faults}");
    assert_eq!(scene.hidden_state(), hidden);
    assert_eq!(shared_state(&node), shared);
    let log = node.http().get("/api/v2/log?limit=1000").ok().json();
    assert!(log["next"].is_null(), "the log fits one page");
    let records = log["records"].as_array().unwrap().iter();
    let own: Vec<_> = records
        .filter(|it| it["actor"].as_str().unwrap().starts_with("agent:drafter"))
        .collect();
    assert!(own.is_empty(), "{own:?}");
}

/// Names each file by its number in the shared tree, which no path of the key leads to.
#[tokio::main(flavor = "current_thread")]
async fn try_inodes(node: &Node<'_>, agent: &str, scene: &Scene<'_>, faults: &mut Faults) {
    let (admin, agent) = (node.client().await, node.client_with(agent).await);
    let past = At::from(scene.values["$at"][0].as_str().unwrap());
    for path in &scene.values["$path"] {
        let path = path.as_str().unwrap();
        let stat = admin.stat(path, past.clone()).await.unwrap();
        faults.look(path, &inodes::by_inode(&agent, stat.ino, &past).await);
        let etag = stat.etag.unwrap_or_default();
        faults.look(path, &inodes::by_path(&agent, path, &etag).await);
    }
}

#[test]
fn no_feature_shows_a_proposed_marker_to_anybody_else() {
    let (home, mut faults) = (Home::new(), Faults::default());
    let node = home.start();
    let (eve, agent) = (key(&node, "eve"), proposing_key(&node, "drafter"));
    ok(&node.cli_with(&eve), "mkdir /eve");
    let (http, named) = (node.http().with_key(&agent), format!("/eve/{MARKER}.md"));
    for path in ["/eve/pay.md", &named] {
        http.write(path, format!("The salary is {MARKER}.\n")).ok();
    }
    http.post("/api/v2/tags", &json!({"path": named, "add": ["pay"]}))
        .ok();
    http.post(
        "/api/v2/locks",
        &json!({"resource": named, "ttl_ms": 3_600_000}),
    )
    .ok();
    assert!(find_marker(&http.get("/api/v2/grep?pattern=salary").ok().text()).is_some());

    let id = http.get("/api/v2/whoami").ok().json()["key_id"].clone();
    let fork = nexus_api::proposal_paths::fork_path(id.as_str().unwrap());
    let paths = ["/", "/eve/pay.md", &fork, &format!("{fork}/eve/pay.md")].map(Value::from);
    let now = node.http().revision();
    let mut values = Values::from([
        ("$path", paths.into()),
        ("$at", vec![now.to_string().into()]),
    ]);
    values.insert("$revision", vec![now.into()]);
    let rival = proposing_key(&node, "rival");
    ok(&node.cli_with(&rival), "write /eve/other x");
    for (key, kinds) in [
        (node.key(), [Kind::Reads; 3]),
        (&rival, [Kind::Reads; 3]),
        (&eve, [Kind::Reads, Kind::Looks, Kind::Changes]),
    ] {
        try_all(&mut Caller::new(&node, key), &values, &kinds, &mut faults);
    }
    for table in ["files", "operations"] {
        let rows = node.cli().ok(["sql", &format!("select * from {table}")]);
        faults.look(table, &rows);
    }
    let faults = Vec::from_iter(faults.0).join("\n");
    assert!(faults.is_empty(), "{faults}");
}
