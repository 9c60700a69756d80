//! Runs the tests of the file operations again, with a server that sends every operation through a
//! mount of a real node.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use nexus_api::{At, PrincipalKind, Rights};
use nexus_dispatch::{Client, Remote};
use nexus_service_api::{Context, SystemClock};
use nexus_tests::Cli;
use nexus_tests::places::{Place, mount_empty_directory};

const SUITES: [&str; 9] = [
    "conditions::",
    "grpc::",
    "json_rpc_files::",
    "mcp::",
    "points::",
    "rest::",
    "rest_content::",
    "uploads::",
    "inodes::",
];

/// The tests of keys, cursors, snapshots, workspaces and maintenance, which belong to one zone,
/// and the tests that open the zone themselves or never reach it.
const NOT_FOR_GUESTS: [&str; 13] = [
    "forwarded::",
    "grpc::a_key_is_changed",
    "grpc::a_watch_is_narrowed_and_begins_at_a_cursor",
    "grpc::keys_are_managed",
    "grpc::verification_reports",
    "inodes::what_was_written_and_not_flushed",
    "uploads::an_upload_belongs_to_its_key",
    "uploads::uploads_of_one_key",
    "json_rpc_files::a_workspace_is_registered",
    "mcp::an_agent_finds_and_calls_any_operation",
    "mcp::sessions::abandoned_sessions",
    "mcp::watching::",
    "rest::the_zone_is_cared_for",
];

/// Mounts a new directory. Returns the administrator's client for it, its path, and a dispatcher that
/// gives each caller a key of the node with the same name and rights.
pub(crate) async fn forward_to_mount(url: &str, key: &str) -> (Client, String, Remote) {
    let (cli, keys) = (Cli::new(url, key), Mutex::new(HashMap::new()));
    let top = format!("/{}", mount_empty_directory(&cli));
    let node = Client::connect(url, key).await.unwrap();
    let admin = node.through_mount(node.lstat(&top, At::latest()).await.unwrap().ino);
    let (client, path) = (admin.clone(), top.clone());
    let connect = move |caller: &Context| {
        let who = &caller.principal;
        if who.rights == Rights::Admin {
            return Ok(client.clone());
        }
        let create = || {
            let mut line = format!("keys create {} --rights {}", who.id, who.rights.as_str());
            line.extend((who.kind == PrincipalKind::Agent).then_some(" --agent"));
            line.extend(who.prefixes().map(|it| format!(" --prefix {top}{it}")));
            cli.ok(line.split(' ')).trim().to_owned()
        };
        client.with_key(
            keys.lock()
                .unwrap()
                .entry(who.key_id.clone())
                .or_insert_with(create),
        )
    };
    (admin, path, Remote::new(Arc::new(SystemClock), connect))
}

fn rerun(place: Place) {
    rerun_suites(place, &SUITES);
}

fn rerun_suites(place: Place, suites: &[&str]) {
    let skips = NOT_FOR_GUESTS.iter().flat_map(|test| ["--skip", test]);
    place.rerun(&suites.iter().copied().chain(skips).collect::<Vec<_>>());
}

#[test]
fn the_suites_pass_below_a_local_mount() {
    rerun(Place::LocalMount);
}

#[test]
fn the_suites_pass_below_a_remote_mount() {
    rerun(Place::RemoteMount);
}

/// Each test creates a replicated zone, so only `cargo xtask wide` runs all of them.
#[test]
fn the_suites_pass_below_a_mount_of_another_member() {
    match nexus_tests::widened(1) {
        1 => rerun_suites(Place::MemberMount, &["uploads::"]),
        _ => rerun(Place::MemberMount),
    }
}
