//! Finds the save or operation that `undo --last` reverts.

use std::collections::HashSet;

use futures::{StreamExt, TryStreamExt};
use nexus_api::{NEEDS_JOB, UNDO_JOB_SESSION, Undo, ask};
use nexus_client::{Client, Error, Kind, LogQuery, Record, Result};

use crate::app::App;
use crate::commands::log::changes_files;
use crate::format::{count, printable, shell_word};
use crate::mounts;
use crate::report::{Verbosity, verbosity};

/// The number of log records that one request fetches. The first record is usually the one wanted.
const PAGE: u32 = 20;
/// The largest number of the caller's log records that are examined.
const RECORDS_MAX: usize = 10_000;

/// Makes `request` select the caller's last change. Returns how to go on with a job for it, because
/// repeating `--last` may reach further back.
pub(super) async fn select(app: &mut App, request: &mut Undo) -> Result<String> {
    let found = find(app, request.path_prefix.take()).await;
    // Each mounted zone's log was read separately.
    drop(app.left_out.take());
    let (record, found) = found?;
    announce(app, &record)?;
    let mut words = match &found.session {
        Some(session) => format!("--session {}", shell_word(session)),
        None => record.revision.to_string(),
    };
    if let Some(path) = &found.path_prefix {
        words += &format!(" --path {}", shell_word(path));
    }
    (request.save, request.operation) = (found.save, found.operation);
    (request.session, request.path_prefix) = (found.session, found.path_prefix);
    Ok(format!("run `nexus undo {words}` with your other options"))
}

/// Returns the newest of the caller's last operations in the zones at and below `path`, and a request
/// that selects it in its zone.
async fn find(app: &mut App, path: Option<String>) -> Result<(Record, Undo)> {
    let mounts = mounts::below(&app.client().await?, path.as_deref().unwrap_or("/")).await?;
    let mut newest = find_in_zone(app, path).await;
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
        match (find_in_zone(app, Some(mount.path)).await, &newest) {
            (Ok((record, _)), Ok((other, _))) if record.time <= other.time => {}
            (Ok(found), _) => newest = Ok(found),
            (Err(error), _) if has_none(&error) => {}
            (Err(error), _) => {
                return Err(error.with("advice", "name a path outside this mount with --path"));
            }
        }
    }
    newest
}

/// The caller's newest operation that changed files, is not an undo, and has not been undone.
async fn find_in_zone(app: &mut App, path: Option<String>) -> Result<(Record, Undo)> {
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
            if let Some(undo) = unless_undone(&client, &record, path.clone(), was_target).await? {
                return Ok((record, undo));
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

/// Returns a request that selects the record's save, or `None` if that is already undone.
///
/// Queries the node with a dry run, because the caller's own log does not show what other users
/// have undone. The node does not mark an operation that was undone only in part (with `--path`),
/// so one that `was_target` of an undo also counts as undone if nothing of it is left to revert.
async fn unless_undone(
    client: &Client,
    record: &Record,
    path_prefix: Option<String>,
    was_target: bool,
) -> Result<Option<Undo>> {
    // The commits of a restore job are one change.
    let session = record.session.clone().filter(|name| {
        name.starts_with(UNDO_JOB_SESSION) && record.operation.as_deref() == Some("restore")
    });
    let mut undo = ask!(Undo {
        save: session.is_none().then_some(record.revision.0),
        session,
        path_prefix,
        dry_run: true,
    });
    let mut answer = client.call(undo.clone()).await;
    // An older node knows no saves. What needs a job is one large operation, which a user can name again.
    let is_no_save =
        |error: &Error| error.kind() == Kind::InvalidArgument || error.fact(NEEDS_JOB).is_some();
    if undo.save.is_some() && answer.as_ref().is_err_and(is_no_save) {
        undo.operation = undo.save.take();
        answer = client.call(undo.clone()).await;
    }
    let is_undone = match answer {
        Ok(report) => was_target && report.effects.is_empty() && report.conflicts.is_empty(),
        Err(error) if error.kind() == Kind::AlreadyExists => true,
        Err(error) if error.kind() == Kind::NotFound && undo.session.is_some() => true,
        Err(error) if error.fact(NEEDS_JOB).is_some() => false,
        Err(error) => return Err(error),
    };
    Ok((!is_undone).then_some(undo))
}

/// Prints which operation was chosen. The JSON report has its revision in `operations`.
fn announce(app: &mut App, record: &Record) -> Result<()> {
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
