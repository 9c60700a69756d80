//! Tests storage quotas, early refusals and `nexus usage` through the protocols.

use nexus_client::WriteOptions;
use nexus_tests::Home;
use serde_json::Value;

use crate::sharing::{ok, refused};

fn part(usage: &Value, name: &str) -> u64 {
    let parts = usage["parts"].as_array().into_iter().flatten();
    let named = parts.filter(|it| it["name"] == name);
    named.filter_map(|it| it["bytes"].as_u64()).sum()
}

/// History fills a storage quota, also across a restart, and a zone that exceeds it can free space.
#[test]
fn a_storage_quota_counts_history() {
    const SETTINGS: &[(&str, &str)] = &[
        ("NEXUS_CONTENT_COMPRESSION", "none"),
        ("NEXUS_HOUSEKEEPING_EVERY", "off"),
    ];
    let home = Home::new();
    let node = home.start_with(SETTINGS);
    let key = ok(&node.cli(), "zone create a --storage 3500000");
    for version in 0..3 {
        node.http()
            .with_key(&key)
            .write("/f", vec![version; 1_000_000])
            .ok();
    }
    node.kill();

    let node = home.start_with(SETTINGS);
    let (a, http) = (node.cli_with(&key), node.http().with_key(&key));
    ok(&a, "quotas set / --storage 1GiB");
    ok(&a, "records wait");
    let usage = http.get("/api/v2/storage").ok().json();
    assert_eq!(
        ["files", "history"].map(|it| part(&usage, it) / 100_000),
        [10, 20]
    );
    assert!(part(&usage, "sql") > 0);
    assert_eq!(usage["largest"][0]["path"], "/f");
    assert!(
        http.write("/f", vec![3; 1_000_000])
            .text()
            .contains("quota_storage")
    );
    assert!(ok(&a, "usage").contains("nexus retention set"));

    ok(&a, "write /small text");
    ok(&node.cli(), "zone set a --storage 2900000");
    refused(&a, "write /small more", "storage quota");
    ok(&a, "rm /small");
    ok(&a, "retention set /** --max-versions 1");
    ok(&a, "gc");
    ok(&a, "write /small more");
}

/// None of these requests sends its body, so only an early refusal can answer them.
#[tokio::test(flavor = "multi_thread")]
async fn an_announced_size_is_refused_before_the_body() {
    let home = Home::new();
    let node = home.start();
    let (root, http, client) = (node.cli(), node.http(), node.client().await);
    ok(&root, "zone create a --at /mounted --storage 1MiB");
    ok(&root, "zone set root --bytes 1MiB");
    for (path, base64) in [("/f", "L2Y="), ("/mounted/f", "L21vdW50ZWQvZg==")] {
        for method in ["PUT", "POST"] {
            let request = || http.request(method, &format!("/api/v2/files{path}"));
            for request in [request(), request().header("expect", "100-continue")] {
                assert!(request.announce(2 << 20).text().contains("quota_bytes"));
            }
        }
        let upload = http
            .request("POST", "/api/v2/uploads")
            .header("tus-resumable", "1.0.0")
            .header("upload-length", "2000000")
            .header("upload-metadata", &format!("path {base64}"));
        assert!(upload.send().text().contains("quota_bytes"));
        let body = Box::pin(futures::stream::pending());
        let write = client.write_announced(path, body, Some(2 << 20), WriteOptions::default());
        assert!(write.await.unwrap_err().fact("quota_bytes").is_some());
    }
    assert!(ok(&root, "quotas list /mounted").contains("storage"));
    ok(&root, "quotas remove /");
    http.write("/f", vec![0; 2 << 20]).ok();
}

#[test]
fn an_agent_sees_the_quota_of_its_directory_and_cannot_shed_it() {
    let home = Home::new();
    let node = home.start();
    let admin = node.cli();
    ok(&admin, "mkdir /mine");
    ok(&admin, "snapshots create /mine empty");
    for directory in ["/mine/work", "/hidden"] {
        ok(&admin, &format!("mkdir -p {directory}"));
        ok(&admin, &format!("quotas set {directory} --bytes 1000"));
    }
    let agent = node.cli_with(&ok(
        &admin,
        "-q keys create scout --rights read-write --prefix /mine",
    ));
    let listed = ok(&agent, "quotas list");
    assert!(
        listed.contains("/mine/work") && !listed.contains("hidden"),
        "{listed}"
    );
    refused(&agent, "rm -r /mine/work", "has a quota");
    refused(&agent, "mv /mine/work /mine/old", "has a quota");
    refused(&agent, "restore /mine --to empty", "has a quota");
    ok(&admin, "rm -r /mine/work");
}
