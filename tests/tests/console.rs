//! Runs the scripts in `crates/nexus-console/tests`, which test the console in Chromium.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use nexus_test_s3::{ACCESS_KEY, SECRET};
use nexus_testkit::oidc_server::{CLIENT_ID, CLIENT_SECRET, OidcServer};
use nexus_tests::{Cluster, Home, binary, run};
use serde_json::json;

use crate::buckets::S3;

/// Returns the command that runs a script. Most scripts start their own node.
pub(crate) fn script(name: &str) -> Command {
    let mut node = Command::new("node");
    node.args(["--test-reporter=spec", &format!("tests/{name}.js")])
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/nexus-console"))
        .env("NEXUS_PROGRAMS", binary("nexus").with_file_name(""));
    node
}

#[test]
fn sessions_are_reviewed_and_undone() {
    run(&mut script("activity"));
}

#[test]
fn deleted_files_come_back_and_an_undo_shows_what_it_leaves() {
    run(&mut script("undo"));
}

#[test]
fn files_are_found_edited_and_transferred_and_no_text_is_lost() {
    run(&mut script("files"));
}

#[test]
fn past_states_are_restored_and_forks_are_merged() {
    run(&mut script("time"));
}

#[test]
fn proposals_and_skills_are_decided_in_the_inbox() {
    run(&mut script("inbox"));
}

#[test]
fn passages_are_found_and_memories_are_curated() {
    run(&mut script("knowledge"));
}

#[test]
fn access_is_explained_given_and_revoked() {
    run(&mut script("sharing"));
}

#[test]
fn a_node_is_administered() {
    let s3 = S3::start();
    let settings = json!({"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET});
    run(script("operations")
        .env("BUCKET", s3.uri("backups"))
        .env("SETTINGS", settings.to_string()));
}

#[test]
fn the_official_mcp_clients_connect_with_oauth() {
    run(&mut script("oauth-clients"));
}

#[test]
fn oauth_refuses_bad_requests_and_grants_no_more_than_the_person_has() {
    run(&mut script("oauth-protocol"));
}

#[test]
fn an_oauth_grant_works_on_every_member_of_a_cluster() {
    let cluster = Cluster::of(2);
    cluster.cli(0).ok(["zone", "create", "lab"]);
    cluster.move_zone("lab", &[1]);
    run(script("oauth-cluster")
        .env("URLS", cluster.url())
        .env("KEY", cluster.key()));
}

#[test]
fn streams_the_console_and_oauth_work_behind_nginx() {
    run(&mut script("proxy"));
}

#[test]
fn content_never_runs_as_script() {
    run(&mut script("safety"));
}

#[test]
fn every_view_is_accessible() {
    run(&mut script("views"));
}

#[test]
fn the_scripts_pass_the_linter_and_the_type_checker() {
    run(&mut script("source"));
}

#[test]
fn any_member_of_a_cluster_serves_the_console() {
    let mut cluster = Cluster::of(2);
    let cli = cluster.cli(1);
    cli.ok(["zone", "create", "lab"]);
    cli.ok(["write", "/a", "text"]);
    run(script("cluster").env("LINK", cli.ok(["console", "--print"])));
    cluster.take(0).kill();
    cluster.http(1).without_key().get("/console/cluster").ok();
}

#[test]
fn people_sign_in_at_a_provider() {
    // The provider must know the node's address in advance. Holding its port on another loopback
    // address keeps a second run of this test from choosing the same one.
    let reserved = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("127.0.39.1:{}", reserved.local_addr().unwrap().port());
    let url = format!("http://{address}");
    let (provider, home) = (
        OidcServer::start_for(&format!("{url}/auth/callback")),
        Home::new(),
    );
    let first = home.start();
    first
        .cli()
        .ok(["users", "add", "ann", "--email", "ann@example.org"]);
    assert!(first.stop().success());
    let node = home.launch_at(
        &address,
        &[
            ("NEXUS_PUBLIC_URL", &url),
            ("NEXUS_OIDC_ISSUER", &provider.issuer()),
            ("NEXUS_OIDC_CLIENT_ID", CLIENT_ID),
            ("NEXUS_OIDC_CLIENT_SECRET", "env:SECRET"),
            ("SECRET", CLIENT_SECRET),
        ],
    );
    let link = node.wait_for_line("the console's address", nexus_tests::WAIT_MAX, |line| {
        line.strip_prefix("console: ").map(str::to_owned)
    });
    run(script("provider").env("LINK", link));
}

#[test]
fn an_oauth_grant_can_be_limited_to_proposing() {
    run(&mut script("oauth-proposing"));
}
