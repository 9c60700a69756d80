//! The routes with which the review page reads, keeps and drops a run's changes. They block.

use http::request::Parts;
use nexus_client::{Error, Result};
use nexus_run::{FileDiff, Mark, OnConflict, Overview, Reviewer};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::commands::runs::{reviewing, show};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeepRequest {
    paths: Vec<String>,
    version: Option<String>,
    #[serde(default)]
    on_conflict: OnConflict,
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DropRequest {
    paths: Vec<String>,
    version: Option<String>,
}

pub(super) fn call(reviewer: &mut Reviewer, head: &Parts, body: &[u8]) -> Result<Value> {
    match (head.method.as_str(), head.uri.path()) {
        ("GET", "/run/changes") => {
            let all = match parameter(head, "all")?.as_deref() {
                None | Some("false") => false,
                Some("true") => true,
                Some(_) => return Err(Error::invalid("`all` must be true or false")),
            };
            Ok(changes(&reviewer.overview(all)?))
        }
        ("GET", "/run/diff") => {
            let missing = || Error::invalid("`path` is missing; name a changed file");
            let path = parameter(head, "path")?.ok_or_else(missing)?;
            Ok(diff(&reviewer.diffs(&path)?))
        }
        ("POST", _) if head.uri.query().is_some_and(|query| !query.is_empty()) => Err(
            Error::invalid("a POST request takes no query; put its parameters in the body"),
        ),
        ("POST", "/run/keep") => {
            let request: KeepRequest = parse(body)?;
            let outcome = reviewer.keep(
                &request.paths,
                request.on_conflict,
                request.dry_run,
                request.version,
            )?;
            Ok(json!(outcome))
        }
        ("POST", "/run/drop") => {
            let request: DropRequest = parse(body)?;
            let dropped = reviewer.drop_paths(&request.paths, request.version)?;
            Ok(json!(dropped))
        }
        (method, path) => Err(
            Error::not_found("there is no such route; the page is at /console/")
                .with("method", method)
                .with("route", path),
        ),
    }
}

pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body)
        .map_err(|error| Error::invalid(format!("the request's body is invalid: {error}")))
}

/// Returns the value of a route's only query parameter.
fn parameter(head: &Parts, name: &str) -> Result<Option<String>> {
    let query = head.uri.query().unwrap_or_default().replace('+', " ");
    match query.split_once('=') {
        None if query.is_empty() => Ok(None),
        Some((given, value)) if given == name && !value.contains('&') => Ok(Some(
            percent_decode_str(value).decode_utf8_lossy().into_owned(),
        )),
        _ => Err(Error::invalid(format!(
            "the query is invalid; this route takes only `{name}`"
        ))),
    }
}

fn changes(overview: &Overview) -> Value {
    let file = |(mark, path): &(Mark, String)| {
        let kind = match mark {
            Mark::Added => "added",
            Mark::Modified => "modified",
            Mark::Deleted => "removed",
        };
        json!({"path": path, "kind": kind})
    };
    let files: Vec<Value> = overview.files.iter().map(file).collect();
    let review = &overview.review;
    let mut notes = review.remarks.clone();
    notes.extend(overview.may_be_torn.then(|| show::TORN.to_owned()));
    notes.extend(review.omitted.iter().map(reviewing::not_shown));
    notes.extend(overview.directories.first().map(|first| {
        let all = overview.directories.len();
        format!("not shown: directories that are empty or have other permissions, such as {first} ({all} in all)")
    }));
    json!({
        "name": overview.name,
        "version": overview.version,
        "folder": overview.folder,
        "running": overview.running,
        "in_place": overview.in_place,
        "files": files,
        "changes_project": overview.changes_project,
        "commits": review.commits,
        "notes": notes,
    })
}

/// Joins the diffs of one path.
fn diff(diffs: &[FileDiff]) -> Value {
    let shown = || diffs.iter().filter_map(FileDiff::shown);
    let hunks: String = shown().map(|(hunks, _)| hunks).collect();
    let binary = shown().count() < diffs.len();
    let (added, removed) = shown()
        .map(|(_, lines)| lines)
        .fold((0_usize, 0_usize), |sum, it| (sum.0 + it.0, sum.1 + it.1));
    let mut value = json!({"diff": hunks, "binary": binary, "added": added, "removed": removed});
    let notes = Vec::from_iter(diffs.iter().flat_map(FileDiff::notes));
    if !notes.is_empty() {
        value["notes"] = json!(notes);
    }
    for part in diffs {
        for (name, mode) in [("old_mode", part.old_mode), ("new_mode", part.new_mode)] {
            if let Some(mode) = mode {
                value[name] = Value::String(format!("{mode:o}"));
            }
        }
    }
    value
}
