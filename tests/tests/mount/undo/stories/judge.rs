//! Undoes the agent's part in a story, and judges the result.

use std::path::Path;

use serde_json::{Value, json};

use super::model::{BACKUP, Tree, differences};
use super::oracle::git_revert;
use super::stage::Stage;
use super::story::{Author, Story};

const UNDO: &str = "/api/v2/undo";

/// Panics if the undo is wrong. Returns whether it was compared with a clean `git revert`.
pub(super) fn judge(stage: &Stage<'_>, story: &Story, request: &Value) -> bool {
    let by_git = if story.is_ambiguous {
        None
    } else {
        git_revert(story)
    };
    let is_clean = by_git.is_some();
    let answer = stage.http.post(UNDO, request);
    if answer.json()["error"]["kind"] == "conflict" {
        let plan = undo_with(stage, request, "dry_run", json!(true));
        assert!(!is_clean, "git reverts this without a conflict: {plan}");
        assert!(
            plan["conflicts"][0]["path"].is_string(),
            "no conflict is listed: {plan}"
        );
        assert_unchanged(stage, story, "the refused undo");
        let report = undo_with(stage, request, "on_conflict", json!("skip"));
        assert_nothing_lost(story, &stage.stored(), &report);
        return false;
    }

    let (report, found) = (answer.ok().json(), stage.stored());
    let is_complete = report["remaining"] == json!([]) && report["conflicts"] == json!([]);
    assert!(
        is_complete || !is_clean,
        "git reverts all of this: {report}"
    );
    assert_nothing_lost(story, &found, &report);
    match story.without_agent.tree() {
        Some(mut expected) => {
            if let Some(files) = by_git {
                expected.retain(|path, _| path.ends_with(BACKUP));
                expected.extend(files);
            }
            let mut wrong = differences(&expected, &found);
            wrong.retain(|path, _| !names(stage, &report["remaining"], path));
            assert!(wrong.is_empty(), "silently wrong: {wrong:#?}\n{report}");
        }
        None => assert!(!is_complete, "two files need the same name: {report}"),
    }
    for (path, text) in &found {
        let is_named =
            names(stage, &report["backups"], path) || names(stage, &report["remaining"], path);
        assert!(
            is_named || !text.contains(Author::Agent.mark()),
            "{path} has the agent's text, and is not named: {report}"
        );
    }
    if let Some(revision) = report["revisions"][0].as_u64() {
        stage.http.post(UNDO, &json!({"operation": revision})).ok();
    }
    assert_unchanged(stage, story, "the undo with its redo");
    is_clean
}

fn undo_with(stage: &Stage<'_>, request: &Value, option: &str, value: Value) -> Value {
    let mut request = request.clone();
    request[option] = value;
    stage.http.post(UNDO, &request).ok().json()
}

/// Returns whether a list in a report names this file of the story, or a folder above it.
fn names(stage: &Stage<'_>, list: &Value, path: &str) -> bool {
    let path = Path::new(&stage.folder).join(path);
    let items = list.as_array().expect("it is a list").iter();
    let mut named = items.filter_map(|it| it.as_str().or(it["path"].as_str()));
    named.any(|it| path.starts_with(it))
}

fn assert_unchanged(stage: &Stage<'_>, story: &Story, what: &str) {
    let changed = differences(&story.tree(), &stage.stored());
    assert!(changed.is_empty(), "{what} changed files: {changed:#?}");
}

/// Checks that every line that the agent did not write is still in a working file.
fn assert_nothing_lost(story: &Story, found: &Tree, report: &Value) {
    let working_text = |tree: &Tree| {
        let files = tree.iter().filter(|(path, _)| !path.ends_with(BACKUP));
        String::from_iter(files.map(|(_, text)| text.as_str()))
    };
    let (before, after) = (working_text(&story.tree()), working_text(found));
    let is_lost = |line: &&str| !line.contains(Author::Agent.mark()) && !after.contains(*line);
    let lost = Vec::from_iter(before.lines().filter(is_lost));
    assert!(
        lost.is_empty(),
        "the person's lines are lost: {lost:#?}\n{report}"
    );
}
