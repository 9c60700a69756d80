//! Tests that only the content that a person approved reaches the steps after an approval.

use nexus_tests::{Cli, Home};
use serde_json::json;

use super::{enable, until};
use crate::sharing::{ok, refused};

/// The manual's example, which also signs the approved copy.
const PUBLISH: &str = "
on: {files: 'drafts/*.md'}
steps:
  - copy: {to: 'pending/{{ run.id }}.md'}
  - approval: {message: 'Publish {{ steps.copy.path }}?'}
  - write: {path: '{{ steps.copy.path }}', append: true, content: '-signed'}
  - move: {from: '{{ steps.copy.path }}', to: 'published/{{ event.name }}'}";

/// The first move fails while `out` is in the way, which leaves time for a change after the decision.
const RELEASE: &str = "
on: {files: 'go.md'}
steps:
  - approval: {message: 'Release?'}
  - move: {from: SOURCE, to: out}";

fn approval(cli: &Cli) -> String {
    let listed = until(cli, "workflow approvals", |said| !said.is_empty());
    listed.split(' ').next().unwrap().to_owned()
}

fn wait_for(cli: &Cli, words: &str) {
    until(cli, "workflow show 1", |said| said.contains(words));
}

#[test]
fn a_change_before_the_decision_is_refused_even_if_it_was_reverted() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    enable(&cli, "/.nexus/workflows/w.yaml", PUBLISH);
    ok(&cli, "write -p /drafts/a.md first");
    let id = approval(&cli);
    for text in ["second", "first"] {
        ok(&cli, &format!("write /pending/1.md {text}"));
        refused(&cli, &format!("workflow approve {id}"), "has changed");
    }
    ok(&cli, &format!("workflow reject {id}"));
    wait_for(&cli, "rejected by");

    // The command would wait for the end of the execution.
    node.http()
        .post("/api/v2/workflows/retry", &json!({ "id": 1 }))
        .ok();
    let id = approval(&cli);
    ok(&cli, "rm /drafts/a.md");
    ok(&cli, &format!("workflow approve {id}"));
    wait_for(&cli, "succeeded");
    assert_eq!(ok(&cli, "cat /published/a.md"), "first-signed");
}

#[test]
fn a_change_after_the_decision_stops_the_move_of_a_file_or_a_directory() {
    for (source, change, repair, arrived) in [
        ("d/a", "write /d/a bad", "write /d/a good", "/out"),
        ("d", "write /d/extra bad", "rm /d/extra", "/out/a"),
    ] {
        let home = Home::new();
        let node = home.start();
        let cli = node.cli();
        let workflow = RELEASE.replace("SOURCE", source);
        enable(&cli, "/.nexus/workflows/w.yaml", &workflow);
        for path in ["/d/a", "/out", "/go.md"] {
            ok(&cli, &format!("write -p {path} good"));
        }
        ok(&cli, &format!("workflow approve {}", approval(&cli)));
        wait_for(&cli, "`move` failed");

        ok(&cli, "rm /out");
        ok(&cli, change);
        refused(&cli, "workflow retry 1", "failed");
        wait_for(&cli, "has changed since it was read or approved");
        assert!(!cli.run(["stat", "/out"]).status.success());

        ok(&cli, repair);
        ok(&cli, "workflow retry 1");
        assert_eq!(ok(&cli, &format!("cat {arrived}")), "good");
    }
}

#[test]
fn nobody_is_asked_about_a_text_that_the_file_no_longer_has() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    // The copy fails while its source is missing, which leaves time for a change after the `parse`.
    let workflow = "
on: {files: 'go.md'}
steps:
  - parse: {path: draft.md}
  - copy: {from: late, to: done}
  - approval: {message: 'Publish {{ steps.parse.text }}?'}
  - move: {from: draft.md, to: out.md}";
    enable(&cli, "/.nexus/workflows/w.yaml", workflow);
    ok(&cli, "write /draft.md good");
    ok(&cli, "write /go.md now");
    wait_for(&cli, "`copy` failed");
    ok(&cli, "write /late x");
    let retry_with = |text: &str| {
        ok(&cli, &format!("write /draft.md {text}"));
        node.http()
            .post("/api/v2/workflows/retry", &json!({ "id": 1 }))
            .ok();
    };
    retry_with("bad");
    wait_for(&cli, "has changed since it was read or approved");
    assert_eq!(ok(&cli, "workflow approvals"), "");

    retry_with("good");
    ok(&cli, &format!("workflow approve {}", approval(&cli)));
    wait_for(&cli, "succeeded");
    assert_eq!(ok(&cli, "cat /out.md"), "good");
}

#[test]
fn an_approved_directory_is_copied_and_moved_between_zones() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    for line in [
        "write -p /eng/d/sub/a draft",
        "write /eng/d/sub/a good",
        "write /eng/d/sub-b other",
        "zones split /eng",
    ] {
        ok(&cli, line);
    }
    for route in ["rename", "copy"] {
        for from in ["/eng/d", "/eng/d/sub/a"] {
            for to in ["/eng/new", "/new"] {
                let request = json!({ "from": from, "to": to, "if_match": "stale" });
                let said = node
                    .http()
                    .post(&format!("/api/v2/{route}"), &request)
                    .text();
                assert!(said.contains("has changed"), "{route} {request}: {said}");
                assert!(!cli.run(["stat", to]).status.success());
            }
        }
    }

    let workflow = "
on: {files: 'go.md'}
steps:
  - approval: {message: 'Release?'}
  - copy: {from: eng/d, to: kept}
  - move: {from: eng/d, to: eng/staged}
  - move: {from: eng/staged, to: out}";
    enable(&cli, "/.nexus/workflows/w.yaml", workflow);
    ok(&cli, "write /go.md now");
    ok(&cli, &format!("workflow approve {}", approval(&cli)));
    wait_for(&cli, "succeeded");
    assert_eq!(ok(&cli, "cat /kept/sub/a"), "good");
    assert_eq!(ok(&cli, "cat /out/sub/a --version 1"), "draft");
}
