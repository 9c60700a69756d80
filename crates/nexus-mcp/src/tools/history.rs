//! Who changed what.

use nexus_fs::time::format_rfc3339;
use nexus_fs::{At, LogQuery, Record, Session, VersionAt};
use nexus_kernel::{Error, Kind, Result, Revision};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use crate::answer::{Answer, Lines};

/// Versions or operations in one answer, if no number is given.
const ENTRIES: usize = 50;
/// Changes of one operation that are named.
const CHANGES: usize = 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct History {
    /// A file or directory; the root if not given.
    path: Option<String>,
    /// Show what this version of the file changed.
    version: Option<u64>,
    /// Only what this run of an agent did.
    run: Option<String>,
    /// How many versions or operations, the newest first.
    limit: Option<usize>,
}

pub(crate) async fn history(call: &Call<'_>, ask: History) -> Result<Answer> {
    let path = call.optional_path(ask.path.as_deref())?;
    let path = path.as_deref().unwrap_or("/");
    if let Some(version) = ask.version {
        return difference(call, path, version).await;
    }
    let limit = ask.limit.unwrap_or(ENTRIES);
    let is_file = match call.files.stat(path, At::Latest).await {
        Ok(stat) => !stat.is_dir(),
        // What is gone has operations still.
        Err(error) if error.kind() == Kind::NotFound => false,
        Err(error) => return Err(error),
    };
    match is_file && ask.run.is_none() {
        true => versions(call, path, limit).await,
        false => {
            let query = LogQuery {
                path_prefix: Some(path.to_owned()).filter(|path| path != "/"),
                session: ask.run,
                newest_first: true,
                limit,
                ..LogQuery::default()
            };
            recorded(&call.files, query).await.map(Answer::Text)
        }
    }
}

async fn difference(call: &Call<'_>, path: &str, version: u64) -> Result<Answer> {
    let to = |old| call.files.diff(path, old, VersionAt::Version(version));
    let diff = match version {
        0 | 1 => {
            let first = call.files.versions(path, 1, Some(2)).await?;
            let made = first.first().map_or(0, |first| first.revision.0);
            to(VersionAt::At(At::Revision(Revision(
                made.saturating_sub(1),
            ))))
            .await
        }
        _ => match to(VersionAt::Version(version - 1)).await {
            // Numbers may be left out where a file came from elsewhere.
            Err(error) if never_was(&error) => {
                let older = call.files.versions(path, 1, Some(version)).await?;
                let older = older.first().ok_or(error)?;
                to(VersionAt::Version(older.version)).await
            }
            diff => diff,
        },
    }?;
    let mut lines = Lines::default();
    let whole = diff.lines().all(|line| lines.add(line));
    Ok(lines.and(if whole {
        ""
    } else {
        "[the difference goes on; read the version]"
    }))
}

/// Whether there is none of it, and not because it was collected.
fn never_was(error: &Error) -> bool {
    error.kind() == Kind::NotFound && error.fact("oldest_readable").is_none()
}

async fn versions(call: &Call<'_>, path: &str, limit: usize) -> Result<Answer> {
    let mut lines = Lines::default();
    for version in call.files.versions(path, limit, None).await? {
        let time = format_rfc3339(version.created);
        lines.add(&format!(
            "version {}, revision {}: {time}, {}, {} bytes",
            version.version, version.revision, version.author, version.size
        ));
    }
    Ok(lines.and(""))
}

/// The operations that a query asks for, one a line.
pub(crate) async fn recorded(files: &Session, query: LogQuery) -> Result<String> {
    let page = files.log(query).await?;
    let mut lines = Lines::default();
    let whole = page.records.iter().all(|record| lines.add(&shown(record)));
    let note = match (lines.count, whole && page.next.is_none()) {
        (0, _) => "[nothing was changed there]",
        (_, true) => "",
        (_, false) => "[there are older ones; name a path to narrow them]",
    };
    Ok(lines.text_and(note))
}

fn shown(record: &Record) -> String {
    let changes = record.changes.iter().take(CHANGES).map(|change| {
        let from = change.old_path.as_ref().map(|old| format!("{old} -> "));
        format!(
            "{} {}{}",
            change.kind.as_str(),
            from.unwrap_or_default(),
            change.path
        )
    });
    let mut changes: Vec<String> = changes.collect();
    if let Some(more) = record
        .changes
        .len()
        .checked_sub(CHANGES)
        .filter(|more| *more > 0)
    {
        changes.push(format!("{more} more"));
    }
    let run = record.session.as_ref().map(|run| format!(" in run {run}"));
    format!(
        "operation {}: {}, {}{}: {}",
        record.revision,
        format_rfc3339(record.time),
        record.actor,
        run.unwrap_or_default(),
        changes.join(", ")
    )
}
