//! Access checks for execution records. A record contains data that its steps read, so its details
//! are shown only to a caller who may still read the source files.

use std::collections::BTreeSet;

use nexus_api::WorkflowRun;
use nexus_fs::{At, Session};
use nexus_kernel::{Error, Result, Revision, Timestamp};
use serde_json::{Value, json};

use super::definition::parts_of;
use super::run::{Finished, Run, finished_steps};
use crate::context::ZoneContext;

const HIDDEN: &str = "the details of this execution are hidden because you may no longer read a file that it \
     used; an administrator can see them";

const READ: &str = "\nread by the plugin: ";
/// With the longest message of a plugin, this still fits into a stored error.
const PATHS_BYTES_MAX: usize = 2_000;

/// Returns whether the caller may still read an execution's workflow.
pub(super) async fn may_read_workflow(
    files: &Session,
    context: &ZoneContext,
    run: &Run,
) -> Result<bool> {
    let created = At::Time(Timestamp(run.created));
    context.may_read_past(files, &run.workflow, created).await
}

/// Returns whether the caller may still read every file that an execution is known to have read,
/// including through the executions that triggered it.
pub(super) async fn may_read_all(
    files: &Session,
    context: &ZoneContext,
    mut id: u64,
    run: &Run,
) -> Result<bool> {
    let (mut run, journal) = (run.clone(), &context.zone.journal());
    loop {
        if !may_read_workflow(files, context, &run).await? {
            return Ok(false);
        }
        let Some(sources) = sources(&run, &finished_steps(journal, id).await?) else {
            return Ok(false);
        };
        for (path, at) in sources {
            if !context.may_read_past(files, &path, at).await? {
                return Ok(false);
            }
        }
        let has_inherited = !run.event["outputs"].is_null() || !run.event["reason"].is_null();
        let Some(leader) = run.event["run"].as_u64().filter(|_| has_inherited) else {
            return Ok(true);
        };
        // Without the record of the earlier execution, the origin of its outputs is unknown.
        let Some(before) = Run::get(journal, leader).await? else {
            return Ok(false);
        };
        (id, run) = (leader, before);
    }
}

/// Returns the paths that an execution read, each with the revision or time of the read. Returns `None`
/// if they were too many to be recorded.
fn sources(run: &Run, steps: &[(String, Finished)]) -> Option<Vec<(String, At)>> {
    let mut sources = Vec::new();
    let mut add = |path: Option<&str>, at: &At| {
        sources.extend(path.map(|path| (path.to_owned(), at.clone())));
    };
    if let Some(revision) = run.event["revision"].as_u64() {
        let gathered = run.event["paths"].as_array().into_iter().flatten();
        // The revision belongs to one zone, which may have moved, and a burst may have paths of several.
        let is_of_own_zone = !run.event["mount"].is_string() && run.event["proposal"].is_null();
        let time = run.event["time"].as_str().and_then(|it| it.parse().ok());
        let at = match time.filter(|_| run.event["count"].as_u64() <= Some(1)) {
            _ if is_of_own_zone => At::Revision(Revision(revision)),
            Some(time) => time,
            None => At::Time(Timestamp(run.queued)),
        };
        for path in gathered.chain([&run.event["path"], &run.event["old_path"]]) {
            add(path.as_str(), &at);
        }
    }
    // A command can print any file in its workflow's directory.
    let directory = parts_of(&run.workflow).map(|(directory, _)| directory);
    let has_printed = |error: &str| error.contains("\nstdout:\n") || error.contains("\nstderr:\n");
    for (_, Finished { output, ended, .. }) in steps {
        let at = At::Time(Timestamp(*ended));
        add(output["source"].as_str(), &at);
        for path in output["read"].as_array().into_iter().flatten() {
            add(path.as_str(), &at);
        }
        for hit in output["hits"].as_array().into_iter().flatten() {
            add(hit["path"].as_str(), &at);
        }
        for path in paths_of(output["error"].as_str().unwrap_or_default())? {
            add(Some(&path), &at);
        }
        if output["stdout"].is_string() || output["error"].as_str().is_some_and(has_printed) {
            add(directory, &at);
        }
    }
    for failure in &run.failures {
        let at = At::Time(Timestamp(failure.time));
        if has_printed(&failure.error) {
            add(directory, &at);
        }
        for path in paths_of(&failure.error)? {
            add(Some(&path), &at);
        }
    }
    Some(sources)
}

/// Appends the paths that a plugin has read to its error, which may quote any of them.
pub(super) fn with_paths(error: &Error, read: &BTreeSet<String>) -> Error {
    let paths = match json!(read).to_string() {
        paths if paths.len() <= PATHS_BYTES_MAX => paths,
        _ => format!("{} paths", read.len()),
    };
    Error::new(error.kind(), format!("{error}{READ}{paths}"))
}

/// Returns the paths that [`with_paths`] has appended to an error, or `None` if it left them out.
pub(super) fn paths_of(error: &str) -> Option<Vec<String>> {
    let paths = error.rsplit_once(READ).map_or("[]", |(_, paths)| paths);
    serde_json::from_str(paths).ok()
}

/// Redacts an execution's event, outputs and errors. Its inputs, its state and the states of its
/// steps remain.
pub(super) fn hide(run: &mut WorkflowRun) {
    run.event = json!({ "kind": run.event["kind"] });
    run.reason = Some(HIDDEN.to_owned());
    run.outputs = Value::Null;
    run.failures.clear();
    for step in &mut run.steps {
        step.output = Value::Null;
    }
}
