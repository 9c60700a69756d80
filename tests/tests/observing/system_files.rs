//! Tests the read-only files under `/__sys__` that show a node's settings.

use std::process::Command;

use nexus_tests::{Home, binary};
use serde_json::Value;

use super::writer;

#[test]
fn an_administrator_reads_what_the_node_goes_by() {
    let home = Home::new();
    let node = home.start_with(&[
        ("NEXUS_LOG_LEVEL", "warn"),
        ("NEXUS_PUBLIC_URL", "https://me:hunter2@nexus.example.org"),
    ]);
    let (cli, http) = (node.cli(), node.http());
    let revision = http.revision();
    assert_eq!(
        cli.ok(["ls", "/__sys__"]),
        "cluster-member\nfeatures/\ninstance\nsettings/\nversion\n"
    );
    for (path, line) in [
        ("settings/log.level", "warn"),
        ("settings/log.slow", "1s"),
        ("settings/public_url", "https://me:***@nexus.example.org"),
        ("features/driver-otlp", "true"),
        ("version", env!("CARGO_PKG_VERSION")),
    ] {
        let (path, line) = (format!("/__sys__/{path}"), format!("{line}\n"));
        assert_eq!(cli.ok(["cat", &path]), line);
        assert_eq!(http.read(&path).ok().text(), line);
        let stat = http.get(&format!("/api/v2/stat?path={path}")).ok().json();
        assert_eq!(stat["size"], line.len());
    }
    assert_eq!(http.read("/__sys__/settings/none").status, 404);

    let mut show = Command::new(binary("nexus-node"));
    let shown = show
        .env_clear()
        .args(["config", "show", "--json"])
        .output()
        .unwrap();
    let shown: Vec<Value> = serde_json::from_slice(&shown.stdout).unwrap();
    let mut settings: Vec<_> = shown
        .iter()
        .map(|one| one["name"].as_str().unwrap())
        .collect();
    settings.sort_unstable();
    assert_eq!(
        cli.ok(["ls", "/__sys__/settings"])
            .lines()
            .collect::<Vec<_>>(),
        settings
    );

    let manifest: toml::Table = include_str!("../../../crates/nexus-node/Cargo.toml")
        .parse()
        .unwrap();
    let features = manifest["features"].as_table().unwrap().keys();
    let mut features: Vec<_> = features.filter(|name| *name != "default").collect();
    features.sort_unstable();
    assert_eq!(
        cli.ok(["ls", "/__sys__/features"])
            .lines()
            .collect::<Vec<_>>(),
        features
    );
    assert_eq!(
        (cli.ok(["ls", "/"]), http.revision()),
        (String::new(), revision)
    );
}

#[test]
fn they_are_read_only_and_nobody_else_sees_them() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    cli.ok(["write", "/a", "text"]);
    for change in [
        &["write", "-p", "/__sys__/settings/log.level", "debug"][..],
        &["mkdir", "/__sys__"],
        &["mv", "/a", "/__sys__"],
        &["rm", "/__sys__/version"],
    ] {
        let refused = cli.fails(change);
        assert!(refused.contains("read-only"), "{change:?}: {refused}");
    }
    assert_eq!(node.http().write("/__sys__", "text").status, 403);
    cli.ok(["write", "/__sys__2", "text"]);

    let of_zone = cli.ok(["zone", "create", "acme"]);
    for key in [&writer(&cli), of_zone.trim()] {
        let http = node.http().with_key(key);
        assert_eq!(http.read("/__sys__/version").status, 404);
        assert_eq!(http.get("/api/v2/list?path=/__sys__").status, 404);
    }
}

#[test]
fn a_stored_directory_of_that_name_stays_reachable() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    node.cli_with(&writer(&cli))
        .ok(["write", "-p", "/__sys__/version", "mine"]);
    cli.ok(["write", "/__sys__/more", "text"]);
    assert_eq!(cli.ok(["ls", "/__sys__"]), "more\nversion\n");
    assert_eq!(cli.ok(["cat", "/__sys__/version"]), "mine");
    let then = node.http().revision().to_string();
    cli.ok(["mv", "/__sys__", "/old"]);
    assert_eq!(
        cli.ok(["cat", "/__sys__/version"]).trim(),
        env!("CARGO_PKG_VERSION")
    );
    assert_eq!(cli.ok(["cat", "/__sys__/version", "--at", &then]), "mine");
}
