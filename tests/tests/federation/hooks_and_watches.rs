//! Tests that hooks and watches treat subzones as plain directories, and name the borders.

use std::fs;

use nexus_tests::{Cli, Home, Process, WAIT_MAX, sh};
use serde_json::{Value, json};

use super::lines;
use crate::sharing::{key, ok, refused};

const CHECK: &str = r#"#!/bin/sh
case $(tee "$0.last") in
  *secret*) echo no secrets >&2; exit 2;;
  *crash*) exit 1;;
  *quiet*) echo '{"content": "LOUD"}';;
esac
"#;

fn notes(cli: &Cli, line: &str) -> String {
    let output = cli.run(line.split(' '));
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn subzones_follow_the_hooks_above_them_and_borders_get_their_own() {
    let home = Home::new();
    let folder = home.folder().join("hooks");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("check"), CHECK).unwrap();
    sh(&folder, "chmod +x check");
    let settings = [("NEXUS_HOOKS_PROGRAMS", folder.to_str().unwrap())];
    let last_call = || {
        let call: Value =
            serde_json::from_slice(&fs::read(folder.join("check.last")).unwrap()).unwrap();
        json!([call["zone"], call["path"], call["actor"]])
    };
    let node = home.start_with(&settings);
    let (cli, ann) = (node.cli(), key(&node, "ann"));
    ok(&cli, "mkdir -p /co/eng/web");
    ok(&cli, "zones split /co/eng");
    ok(&cli, "zones create hr --at /co/eng/hr");
    let add = "check --before write,delete --timeout 20s --path";
    assert!(notes(&cli, &format!("hooks add all {add} /co")).contains("not included (/co/eng/hr)"));
    ok(&cli, "zones split /co/eng/web");
    assert!(ok(&cli, "hooks list").contains(" 0 calls"));
    let bob = ok(&cli, "--zone web keys create bob --rights admin");
    node.kill();

    let node = home.start_with(&settings);
    let (cli, ann, bob) = (node.cli(), node.cli_with(&ann), node.cli_with(&bob));
    refused(&bob, "write /f secret", "no secrets");
    assert_eq!(
        last_call(),
        json!(["root", "/co/eng/web/f", "user:@web/bob"])
    );
    refused(&bob, "hooks remove all", "no such hook");
    refused(&ann, "write /co/eng/web/f crash", "a required hook failed");
    ok(&ann, "write /co/eng/web/f quiet");
    assert_eq!(last_call(), json!(["root", "/co/eng/web/f", "user:ann"]));
    assert_eq!(ok(&ann, "cat /co/eng/web/f"), "LOUD");
    assert!(ok(&cli, "hooks list").contains("3 calls, 1 failed"));
    ok(&cli, "mv /co /old");
    ok(&bob, "write /f secret");
    ok(&cli, "mv /old /co");
    refused(&bob, "write /g secret", "no secrets");
    ok(&cli, "hooks remove all");
    assert_eq!(ok(&bob, "hooks list"), "");

    ok(&cli, "write -p /co/d/f x");
    ok(
        &cli,
        "hooks add moves check --before rename,copy --timeout 20s",
    );
    refused(&ann, "cp nx:/co/d/f nx:/co/eng/secret", "no secrets");
    refused(&ann, "mv /co/d /co/eng/secret", "no secrets");
    refused(&ann, "mv /co/eng/web/f /co/eng/secret", "no secrets");
    assert_eq!(last_call(), json!(["root", "/co/eng/secret", "user:ann"]));
    ok(&ann, "mv /co/d/f /co/eng/web/moved");
    ok(&cli, "hooks remove moves");

    ok(&cli, &format!("--zone hr hooks add theirs {add} /theirs"));
    refused(
        &cli,
        &format!("hooks add pay {add} /co/eng/hr --path /x"),
        "each zone",
    );
    ok(&cli, &format!("hooks add pay {add} /co/eng/hr/*.csv"));
    refused(&cli, "write /co/eng/hr/a.csv secret", "no secrets");
    let listed = lines(&cli, "hooks list");
    assert!(
        matches!(&listed[..], [one] if one.contains(" /co/eng/hr/*.csv ")),
        "{listed:?}"
    );
    ann.fails(["hooks", "remove", "pay"]);
    refused(&cli, "hooks remove theirs", "no such hook");
    ok(&cli, "hooks remove pay");
    ok(&cli, "write /co/eng/hr/a.csv secret");
}

#[test]
fn a_plugin_works_from_a_subzone_and_in_it() {
    let home = Home::new();
    let node = home.start();
    let (cli, http) = (node.cli(), node.http());
    ok(&cli, "mkdir -p /eng/guard");
    ok(&cli, "zones split /eng");
    let component = include_str!("../../../crates/nexus-driver-wasm/samples/guard.wat");
    let manifest = include_str!("../../../crates/nexus-driver-wasm/samples/plugin.yaml");
    http.write("/eng/guard/guard.wat", component).ok();
    let manifest = manifest.replace("timeout: 1s", "timeout: 30s");
    http.write("/eng/guard/plugin.yaml", manifest).ok();
    if ok(&cli, "cat /__sys__/features/driver-wasm") == "false" {
        return refused(&cli, "plugins enable /eng/guard", "driver-wasm");
    }
    ok(&cli, "write /eng/a text");
    ok(&cli, "plugins enable /eng/guard");
    node.kill();
    let node = home.start();
    assert_eq!(ok(&node.cli(), "plugins run guard cat /eng/a"), "text");
    refused(&node.cli(), "write /eng/a SECRET", "no secrets here");
}

fn path_of(event: &str) -> String {
    let parsed: Value = serde_json::from_str(event).unwrap();
    parsed["path"].as_str().expect(event).to_owned()
}

#[test]
fn a_watch_on_in_or_above_a_directory_survives_its_split() {
    let home = Home::new();
    let node = home.start();
    let (cli, http, ann) = (node.cli(), node.http(), key(&node, "ann"));
    ok(&cli, "write -p /co/eng/web/copied.md x");
    ok(&cli, "zones create hr --at /co/hr");
    let start = http.revision();
    let paths = [1, 2, 3].map(|number| format!("/co/eng/web/{number}.md"));
    let watch =
        |of: &str| format!("--json watch {of} --after {start} --exit-after 3 --timeout 60s");
    let watches = [
        "/co",
        "/co/eng",
        "/co/eng/web",
        "/**/*.md --kind file_write",
        "/x /co/eng",
    ]
    .map(watch);
    let watcher = node.cli_with(&ann);
    let running = watches
        .each_ref()
        .map(|it| Process::start(&mut watcher.command(it.split(' '))));
    let [inside, mut above] = ["/co/eng/web/*.md", "/co/*/*/3.md"].map(|pattern| {
        let request = http.request("GET", &format!("/api/v2/events?pattern={pattern}"));
        let events = request.header("accept", "application/x-ndjson").open();
        events
            .lines()
            .map(Result::unwrap)
            .filter(|line| !line.is_empty())
    });
    for (path, split) in paths.iter().zip(["/co/eng", "/co/eng/web"]) {
        http.write(path, "x").ok();
        ok(&cli, &format!("zones split {split}"));
    }
    http.write(&paths[2], "x").ok();
    for (process, line) in running.into_iter().zip(&watches) {
        let output = process.wait_for_success(WAIT_MAX);
        let events = output.lines().filter(|line| line.starts_with('{'));
        assert_eq!(Vec::from_iter(events.map(path_of)), paths, "{line}");
    }
    assert_eq!(Vec::from_iter(inside.take(3).map(|it| path_of(&it))), paths);
    assert!(above.next().unwrap().contains("became a subzone"));
    node.kill();

    let node = home.start();
    for line in &watches {
        let events = ok(&node.cli_with(&ann), line);
        assert_eq!(Vec::from_iter(events.lines().map(path_of)), paths, "{line}");
    }
    let said = notes(&node.cli(), &watches[0]);
    assert!(
        said.contains("/co/hr") && !said.contains("/co/eng"),
        "{said}"
    );
    let page = node
        .http()
        .get(&format!("/api/v2/events?after={start}"))
        .ok();
    assert_eq!(page.header("x-nexus-left-out"), "/co/eng,/co/hr");
    assert!(!page.text().contains("dir_delete"));
}
