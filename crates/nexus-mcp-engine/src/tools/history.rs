//! The `history` tool, which shows a file's saves, the diff of one version, or the operations
//! below a directory.

use nexus_api::time::format_rfc3339;
use nexus_api::{
    At, DiffFiles, FileDiff, ListDeleted, ListSaves, ListVersions, ReadLog, Record, Save, Version,
    VersionAt, ask,
};
use nexus_dispatch::ZoneClient;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_service_api::helpers::none_if;
use schemars::JsonSchema;
use serde::Deserialize;

use super::Call;
use crate::answer::{Answer, Lines};

/// The default number of saves or operations in a result.
const ENTRIES: usize = 50;
/// The number of operations in a prompt, and in a result whose limit is 0.
pub(crate) const OPERATIONS: usize = 100;
/// The maximum number of changes that are listed for one operation.
const CHANGES: usize = 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct History {
    /// A file or directory. Defaults to the root.
    path: Option<String>,
    /// Show the diff of this version of the file.
    version: Option<u64>,
    /// Only operations in this agent session.
    run: Option<String>,
    /// The maximum number of saves or operations, newest first.
    limit: Option<usize>,
}

pub(crate) async fn history(call: &Call<'_>, ask: History) -> Result<Answer> {
    let path = call.optional_path(ask.path.as_deref())?;
    let path = path.as_deref().unwrap_or("/");
    if let Some(version) = ask.version {
        return difference(call, path, version).await;
    }
    let limit = ask.limit.unwrap_or(ENTRIES);
    // A deleted path still has operations in the log.
    let stat = none_if(Kind::NotFound, call.files.stat(path).await)?;
    if stat.as_ref().is_some_and(|stat| !stat.is_dir()) && ask.run.is_none() {
        return saves(call, path, limit).await;
    }
    let deletion = match stat.is_none() && ask.run.is_none() {
        true => deletion_note(call, path).await.unwrap_or_default(),
        false => String::new(),
    };
    let mut query = newest((path != "/").then(|| path.into()), limit);
    query.session = ask.run;
    Ok(Answer::Text(
        deletion + &recorded(&call.files, query).await?,
    ))
}

/// Says who deleted a path. Its own log does not show that if it went with a directory above it.
async fn deletion_note(call: &Call<'_>, path: &str) -> Option<String> {
    let page = call
        .files
        .call(ask!(ListDeleted { path: path.into() }))
        .await
        .ok()?;
    let found = page.deletions.into_iter().find(|it| it.path == path)?;
    Some(format!(
        "[deleted in operation {}: {}, {}]\n",
        found.revision,
        format_rfc3339(found.time),
        found.actor
    ))
}

async fn difference(call: &Call<'_>, path: &str, version: u64) -> Result<Answer> {
    let since = |from| {
        let (path, to) = (path.into(), VersionAt::Version(version));
        call.files.call(ask!(DiffFiles { path, from, to }))
    };
    let diff = match version {
        0 | 1 => {
            let first = version_before(call, path, 2).await?;
            let made = first.map_or(0, |first| first.revision.0);
            let before = At::revision(Revision(made.saturating_sub(1)));
            since(VersionAt::At(before)).await
        }
        _ => match since(VersionAt::Version(version - 1)).await {
            // Version numbers can have gaps if the file came from elsewhere.
            Err(error) if never_was(&error) => {
                let older = version_before(call, path, version).await?.ok_or(error)?;
                since(VersionAt::Version(older.version)).await
            }
            diff => diff,
        },
    }?;
    let text = diff_text(&diff);
    let mut lines = Lines::default();
    let whole = text.lines().all(|line| lines.add(line));
    let note = "[the diff is truncated; read the version for the rest]";
    Ok(lines.and(if whole { "" } else { note }))
}

pub(super) fn diff_text(diff: &FileDiff) -> String {
    match &diff.readable {
        Some(readable) => format!("[{}]\n{}", readable.notes.join(" "), readable.text),
        None => diff.text.clone(),
    }
}

async fn version_before(call: &Call<'_>, path: &str, version: u64) -> Result<Option<Version>> {
    let (path, limit, before) = (path.into(), Some(1), Some(version));
    let query = ask!(ListVersions {
        path,
        limit,
        before
    });
    Ok(call.files.call(query).await?.pop())
}

/// Returns whether the error means that a version never existed, rather than that retention removed
/// it.
fn never_was(error: &Error) -> bool {
    error.kind() == Kind::NotFound && error.fact("oldest_readable").is_none()
}

async fn saves(call: &Call<'_>, path: &str, limit: usize) -> Result<Answer> {
    let query = ask!(ListSaves {
        path: path.into(),
        limit: Some(u32::try_from(limit.max(1)).unwrap_or(u32::MAX))
    });
    let saves: Vec<Save> = match call.files.call(query).await {
        // The file is on an older peer.
        Err(error) if error.kind() == Kind::Unsupported => {
            let query = ask!(ListVersions {
                path: path.into(),
                limit: Some(limit)
            });
            call.files
                .call(query)
                .await?
                .into_iter()
                .map(Save::from)
                .collect()
        }
        saves => saves?,
    };
    let (mut lines, mut note) = (Lines::default(), "");
    for save in saves.into_iter().take(limit) {
        let name = match (save.version, &save.path) {
            (Some(version), _) => format!("version {version}"),
            (None, None) => "save".to_owned(),
            (None, Some(then)) => {
                note = "[to read a save without a version, call the operation `read_text` with its \
                     path, and its revision as `at`]";
                format!("save of {then}")
            }
        };
        let time = format_rfc3339(save.created);
        lines.add(&format!(
            "{name}, revision {}: {time}, {}, {} bytes",
            save.revision, save.author, save.size
        ));
    }
    Ok(lines.and(note))
}

/// Builds a query for the most recent operations at or below a path.
pub(crate) fn newest(path_prefix: Option<String>, limit: usize) -> ReadLog {
    ask!(ReadLog {
        path_prefix,
        newest_first: true,
        limit: Some(if limit == 0 { OPERATIONS } else { limit }),
    })
}

/// Runs a log query, and formats the operations one per line.
pub(crate) async fn recorded(files: &ZoneClient, query: ReadLog) -> Result<String> {
    let page = files.call(query).await?;
    let mut lines = Lines::default();
    let whole = page.records.iter().all(|record| lines.add(&shown(record)));
    let note = match (lines.count, whole && page.next.is_none()) {
        (0, _) => "[nothing was changed there]",
        (_, true) => "",
        (_, false) => "[there are older operations; give a path to narrow the list]",
    };
    Ok(lines.text_and(note))
}

fn shown(record: &Record) -> String {
    let changes = record.changes.iter().take(CHANGES).map(|change| {
        let from = change.old_path.as_ref().map(|old| format!("{old} -> "));
        let from = from.unwrap_or_default();
        format!("{} {from}{}", change.kind, change.path)
    });
    let mut changes: Vec<String> = changes.collect();
    if record.changes.len() > CHANGES {
        changes.push(format!("{} more", record.changes.len() - CHANGES));
    }
    let session = record
        .session
        .as_ref()
        .map(|name| format!(" in session {name}"));
    format!(
        "operation {}: {}, {}{}: {}",
        record.revision,
        format_rfc3339(record.time),
        record.actor,
        session.unwrap_or_default(),
        changes.join(", ")
    )
}
