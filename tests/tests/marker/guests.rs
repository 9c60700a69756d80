//! The marker test for guests. The scenario's zone is mounted at `/m` in another zone, where Eve has
//! the role of an editor on all that is not restricted, and the same name as Hana.

use nexus_api::At;
use nexus_tests::{Home, Node};
use serde_json::Value;

use super::caller::Caller;
use super::scene::{self, Scene};
use super::table::{self, Kind, Values};
use super::{Faults, find_marker, inodes};
use crate::sharing::ok;

#[test]
fn no_feature_shows_a_marker_to_a_guest_from_another_zone() {
    let home = Home::new();
    let node = home.start_with(&scene::SETTINGS);
    let scene = Scene::play(&node);
    let visitors = ok(&node.cli(), "zone create visitors");
    ok(&node.cli(), "zone mount root /zone:visitors/m");
    ok(&node.cli(), "unshare / --with group:@visitors/+admins");
    ok(
        &node.cli(),
        "share / --with group:@visitors/+everyone --as editor",
    );
    try_guest(&node, &visitors, &scene, (&node, "user:@visitors/control"));
}

#[test]
fn no_feature_shows_a_marker_to_a_guest_from_a_peer() {
    let (home, other) = (Home::new(), Home::new());
    let (node, guests) = (home.start_with(&scene::SETTINGS), other.start());
    let scene = Scene::play(&node);
    let invitation = ok(
        &node.cli(),
        "zone share / --peer alice --role editor --everyone",
    );
    ok(
        &guests.cli(),
        &format!("zone join {invitation} /m --peer bob"),
    );
    try_guest(
        &guests,
        guests.key(),
        &scene,
        (&node, "user:@peer.alice/control"),
    );
}

/// `control` is the scenario's node, and its name for a guest who is allowed to see a marker.
fn try_guest(node: &Node<'_>, admin: &str, scene: &Scene<'_>, control: (&Node<'_>, &str)) {
    let (mut faults, cli) = (Faults::default(), node.cli_with(admin));
    let [eve, allowed] = ["hana", "control"]
        .map(|name| ok(&cli, &format!("keys create {name} --rights read-write")));
    ok(&control.0.cli(), &format!("share /hr --with {}", control.1));
    assert!(find_marker(&ok(&node.cli_with(&allowed), "grep salary /")).is_some());
    ok(&node.cli_with(&eve), "mkdir /eve");
    let hidden = scene.hidden_state();

    let mut values: Values = scene.values.clone();
    let below_mount = |path: &Value| format!("/m{}", path.as_str().unwrap().trim_end_matches('/'));
    let paths = scene.values["$path"]
        .iter()
        .map(below_mount)
        .map(Value::from);
    values.insert("$path", paths.chain(["/".into()]).collect());
    let mut caller = Caller::new(node, &eve);
    for kinds in [[Kind::Reads, Kind::Looks], [Kind::Changes; 2]] {
        for row in table::rows().filter(|row| kinds.contains(&row.kind)) {
            // Eve may remove or move the whole of her own tree.
            let requests = row.requests(&values);
            for request in
                requests.filter(|it| row.kind != Kind::Changes || it.to_string().contains("/m/"))
            {
                let (_, answer) = caller.call(&row.operation, &request);
                faults.look(&format!("{} {request}", row.operation), &answer);
            }
        }
    }
    let own = node.http().with_key(&eve);
    for target in ["grep?pattern=.&ignore=false", "list?path=/&recursive=true"] {
        faults.look(
            "Eve's tree",
            &own.get(&format!("/api/v2/{target}")).ok().text(),
        );
    }
    let watched = ok(&node.cli_with(&eve), "watch /m --after 0 --timeout 1s");
    faults.look("the feed", &watched);
    faults.look("the administrator of Eve's zone", &ok(&cli, "ls -R /"));
    try_inodes(node, &eve, scene, control.0, &mut faults);

    let after = scene.hidden_state();
    let changes = hidden.symmetric_difference(&after);
    faults
        .0
        .extend(changes.map(|line| format!("CHANGED by Eve: {line}")));
    let faults = Vec::from_iter(faults.0).join("\n");
    assert!(faults.is_empty(), "{faults}");
}

#[tokio::main(flavor = "current_thread")]
async fn try_inodes(
    node: &Node<'_>,
    eve: &str,
    scene: &Scene<'_>,
    host: &Node<'_>,
    faults: &mut Faults,
) {
    let (admin, eve) = (host.client().await, node.client_with(eve).await);
    let eve = eve.through_mount(eve.lstat("/m", At::latest()).await.unwrap().ino);
    let past = At::from(scene.values["$at"][0].as_str().unwrap());
    for path in &scene.values["$path"] {
        let path = path.as_str().unwrap();
        let stat = admin.stat(path, past.clone()).await.unwrap();
        faults.look(
            path,
            &inodes::by_path(&eve, path, &stat.etag.unwrap_or_default()).await,
        );
        faults.look(path, &inodes::by_inode(&eve, stat.ino, &past).await);
    }
}
