//! Tests an undo that does not fit in one commit.

use nexus_tests::{Cli, Home, Http, Polling};
use serde_json::{Value, json};

use super::team::{Team, ok, paste_redo, report};

/// The paths of this many files exceed the 16 MiB of a log record. A job needs three commits for them.
const FILES: usize = 4200;
const BATCH: usize = 700;

fn path(number: usize) -> String {
    let folders = format!("/{}", "d".repeat(253)).repeat(16);
    format!("/big{folders}/{number}")
}

fn for_each_file(http: &Http, step: impl Fn(usize) -> Value) {
    for first in (0..FILES).step_by(BATCH) {
        let steps = Vec::from_iter((first..first + BATCH).map(&step));
        http.post("/api/v2/batch", &json!({ "steps": steps })).ok();
    }
}

fn files(cli: &Cli) -> Value {
    report(cli, "du /big", 0)["files"].clone()
}

/// Polls a job until it has ended or `is_reached` holds for it, and returns it.
fn wait_for(http: &Http, id: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
    let target = format!("/api/v2/undo/jobs/{id}?path=/&wait_ms=0");
    let mut job = Value::Null;
    Polling::by_request().until("the undo job", || {
        job = http.get(&target).ok().json()["job"].clone();
        job["state"] != "running" || is_reached(&job)
    });
    job
}

#[test]
fn a_large_undo_by_an_ordinary_key_survives_a_kill_and_has_one_redo() {
    let home = Home::new();
    let node = home.start();
    let team = Team::of(&node);
    let http = node.http().with_key(&team.ann_key);
    for_each_file(
        &http,
        |number| json!({"op": "write", "path": path(number), "content": number.to_string(), "parents": true}),
    );
    let remove = |number| json!({"op": "remove", "path": path(number)});
    for_each_file(&http.with_key(&team.coder_key), remove);

    let mut request = json!({"actor": "agent:coder"});
    let refused = http.post("/api/v2/undo", &request).json();
    assert_eq!(refused["error"]["kind"], "limit_exceeded");
    assert_eq!(files(&team.ann), 0);

    request["allow_job"] = json!(true);
    let started = http.post("/api/v2/undo", &request).ok().json();
    let id = started["job"].as_str().expect("the undo is a job");
    wait_for(&http, id, |job| {
        job["progress"]["commits"].as_u64() > Some(0)
    });
    node.kill();

    let node = home.start();
    let (http, ann) = (
        node.http().with_key(&team.ann_key),
        node.cli_with(&team.ann_key),
    );
    let job = wait_for(&http, id, |_| false);
    assert_eq!(job["state"], "succeeded", "{job}");
    assert_eq!(files(&ann), FILES);
    for number in (0..FILES).step_by(199) {
        assert_eq!(http.read(&path(number)).text(), number.to_string());
    }

    // The redo is as large, so the command line starts a job for it.
    http.write("/big/later", "kept").ok();
    let printed = ok(&ann, &format!("undo --session undo-{id}"));
    assert_eq!(files(&ann), 1);
    paste_redo(&ann, &printed);
    assert_eq!(files(&ann), FILES + 1);

    let removed = report(&ann, "rm -r /big", 0)["revision"].as_u64().unwrap();
    ok(&ann, &format!("restore /big --to {}", removed - 1));
    assert_eq!(files(&ann), FILES + 1);
}

#[test]
fn a_large_undo_takes_later_work_back_to_the_zone_that_files_came_from() {
    let home = Home::new();
    let node = home.start();
    let (cli, team) = (node.cli(), Team::of(&node));
    for line in [
        "write -p /o/f 1",
        "write /whole 2",
        "write /edited 3",
        "mkdir /s",
        "zones split /s",
    ] {
        ok(&cli, line);
    }
    let write =
        |number| json!({"op": "write", "path": path(number), "content": "", "parents": true});
    for_each_file(&node.http(), write);
    let remove = |number| json!({"op": "remove", "path": path(number)});
    for_each_file(&node.http().with_key(&team.coder_key), remove);
    for path in ["/o", "/whole", "/edited"] {
        ok(&team.coder, &format!("mv {path} /s/"));
    }
    ok(&cli, "write /s/o/g 4");
    ok(&cli, "write /s/edited 5");
    ok(&cli, "undo --actor agent:coder");
    for (line, expected) in [
        ("ls /s", ""),
        ("ls /o", "f\ng"),
        ("cat /edited", "5"),
        ("cat /whole", "2"),
    ] {
        assert_eq!(ok(&cli, line), expected);
    }
    assert_eq!(files(&cli), FILES);
}
