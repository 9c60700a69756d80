//! Finds the operation that `undo --last` reverts.

use std::collections::HashSet;

use futures::{StreamExt, TryStreamExt};
use nexus_client::{
    Client, Durability, Error, Kind, LogQuery, OnConflict, Record, Result, UndoOptions, UndoWhat,
};

use crate::app::App;
use crate::commands::log::changes_files;
use crate::format::{count, printable};
use crate::mounts;
use crate::report::{Verbosity, verbosity};

/// The number of log records that one request fetches. The first record is usually the one wanted.
const PAGE: u32 = 20;
/// The largest number of the caller's log records that are examined.
const RECORDS_MAX: usize = 10_000;

/// Returns the newest of the caller's last operations in the zones at and below `path`, and the path
/// that leads an undo to its zone.
pub(super) async fn find(app: &mut App, path: Option<String>) -> Result<(Record, Option<String>)> {
    let mounts = mounts::below(&app.client().await?, path.as_deref().unwrap_or("/")).await?;
    let mut newest = find_in_zone(app, path.clone())
        .await
        .map(|record| (record, path));
    // A composed root has no log of its own.
    let has_none = |error: &Error| {
        matches!(
            error.kind(),
            Kind::NotFound | Kind::PermissionDenied | Kind::Unsupported
        )
    };
    if newest.as_ref().is_err_and(|error| !has_none(error)) {
        return newest;
    }
    for mount in mounts.into_iter().filter(|mount| !mount.read_only) {
        match (find_in_zone(app, Some(mount.path.clone())).await, &newest) {
            (Ok(record), Ok((other, _))) if record.time <= other.time => {}
            (Ok(record), _) => newest = Ok((record, Some(mount.path))),
            (Err(error), _) if has_none(&error) => {}
            (Err(error), _) => {
                return Err(error.with("advice", "name a path outside this mount with --path"));
            }
        }
    }
    newest
}

/// The caller's newest operation that changed files, is not an undo, and has not been undone.
async fn find_in_zone(app: &mut App, path: Option<String>) -> Result<Record> {
    let client = app.client().await?;
    let caller = client.whoami().await?;
    let actor = format!("{}:{}", caller.kind.as_str(), caller.id);
    let query = LogQuery {
        path_prefix: path.clone(),
        actor: Some(actor.clone()),
        on_behalf_of: app.on_behalf_of().map(str::to_owned),
        session: app.session().map(str::to_owned),
        newest_first: true,
        limit: PAGE,
        ..LogQuery::default()
    };
    let mut records = client.log_all(query).take(RECORDS_MAX);
    let mut targets_of_undos = HashSet::new();
    let mut examined = 0;
    while let Some(record) = records.try_next().await? {
        examined += 1;
        if record.operation.as_deref() == Some("undo") {
            targets_of_undos.extend(record.about.iter().map(|revision| revision.0));
        } else if record.changes.iter().any(changes_files) {
            let was_target = targets_of_undos.contains(&record.revision.0);
            if !is_undone(&client, &record, path.clone(), was_target).await? {
                return Ok(record);
            }
        }
    }
    let error = Error::not_found(match examined {
        RECORDS_MAX => "none of your recent operations can be undone; give a revision instead",
        _ => "the log has no operation of yours that is left to undo",
    });
    let error = error.with("actor", actor);
    Err(match app.session() {
        Some(session) => error.with("session", session),
        None => error,
    })
}

/// Queries the node with a dry run, because the caller's own log does not show what other users
/// have undone. The node does not mark an operation that was undone only in part (with `--path`),
/// so one that `was_target` of an undo also counts as undone if nothing of it is left to revert.
async fn is_undone(
    client: &Client,
    record: &Record,
    path_prefix: Option<String>,
    was_target: bool,
) -> Result<bool> {
    let options = UndoOptions {
        what: UndoWhat::Operation(record.revision),
        dry_run: true,
        on_conflict: OnConflict::Abort,
        path_prefix,
        durability: Durability::Sync,
    };
    match client.undo_discarding(options, Vec::new()).await {
        Ok(report) => Ok(was_target && report.effects.is_empty() && report.conflicts.is_empty()),
        Err(error) if error.kind() == Kind::AlreadyExists => Ok(true),
        Err(error) => Err(error),
    }
}

/// Prints which operation was chosen. The JSON report has its revision in `operations`.
pub(super) fn announce(app: &mut App, record: &Record) -> Result<()> {
    if app.out.is_json() || verbosity() == Verbosity::Quiet {
        return Ok(());
    }
    let time = app.out.style().time(record.time);
    let mut line = format!("your last operation is r{} of {time}", record.revision);
    if let Some((last, others)) = record.changes.split_last() {
        line += &format!(": {} {}", last.kind.as_str(), printable(&last.path));
        if !others.is_empty() {
            line += &format!(" and {}", count(others.len() as u64, "other change"));
        }
    }
    app.out.line(&line)
}
