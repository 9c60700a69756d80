//! Builds the review and the summary of a session from its records.

use std::collections::BTreeSet;

use nexus_api::ChangedFileKind::{Added, Modified, Removed, Renamed};
use nexus_api::path::parent;
use nexus_api::{ChangedFile, ChangedFileKind, SessionReview, SessionSummary};
use nexus_kernel::{Result, Revision};

use super::effect::Effect;
use super::reader::{Work, touches};
use crate::history::log::Record;
use crate::path;
use crate::session::Session;

const PATHS_SHOWN: usize = 4;

/// Returns `None` if there are no records. Finding interleaved changes takes further reads.
pub(super) async fn review(
    session: &Session,
    work: &Work,
    finds_interleaved: bool,
) -> Result<Option<SessionReview>> {
    if work.records.is_empty() {
        return Ok(None);
    }
    let effect = Box::pin(Effect::of(session, &work.records, finds_interleaved)).await?;
    let truncated = work.truncated || effect.is_incomplete;
    let (mut files, mut records) = (effect.into_files(), Vec::from_iter(&work.records));
    if let Some(prefix) = &work.narrow_to {
        narrow(prefix, &mut files, &mut records);
    }
    let (Some(first), Some(last)) = (records.last().copied(), records.first().copied()) else {
        return Ok(None);
    };
    let revisions: Vec<Revision> = records.iter().map(|record| record.revision).collect();
    let undone = session.marks(revisions.iter()).await?.len() as u64;
    let count =
        |kind: ChangedFileKind| files.iter().filter(|file| file.kind == kind).count() as u64;
    let written = files
        .iter()
        .filter(|file| matches!(file.kind, Added | Modified));
    let mut others: BTreeSet<&String> = records.iter().map(|record| &record.actor).collect();
    others.extend(records.iter().flat_map(|record| &record.authors));
    others.remove(&first.actor);
    let is_uniform = records
        .iter()
        .all(|record| record.operation == first.operation);
    let shown = files.iter().take(PATHS_SHOWN);
    let summary = SessionSummary {
        session: first.session.clone(),
        actor: first.actor.clone(),
        other_actors: others.into_iter().cloned().collect(),
        on_behalf_of: first.on_behalf_of.clone(),
        program: records.iter().rev().find_map(|one| one.program.clone()),
        operation: first.operation.clone().filter(|_| is_uniform),
        first_revision: first.revision,
        last_revision: last.revision,
        started: first.time,
        ended: last.time,
        operations: records.len() as u64,
        undone,
        added: count(Added),
        modified: count(Modified),
        removed: count(Removed),
        renamed: count(Renamed),
        bytes: written.map(|file| file.size).fold(0, u64::saturating_add),
        directory: common_directory(&files).to_owned(),
        paths: shown.map(|file| file.path.clone()).collect(),
        truncated,
    };
    Ok(Some(SessionReview { summary, files }))
}

/// Keeps the files that were or are at or below `prefix`. Of the records elsewhere, it keeps the first
/// and the last change of each of those files.
fn narrow(prefix: &str, files: &mut Vec<ChangedFile>, records: &mut Vec<&Record>) {
    files.retain(|file| {
        let mut paths = file.old_path.iter().chain([&file.path]);
        paths.any(|it| path::is_within(it, prefix))
    });
    let ends = BTreeSet::from_iter(files.iter().flat_map(|it| [it.before.next(), it.after]));
    records.retain(|record| {
        ends.contains(&record.revision) || record.changes.iter().any(|it| touches(it, prefix))
    });
}

fn common_directory(files: &[ChangedFile]) -> &str {
    let mut common = files.first().map_or("/", |file| parent(&file.path));
    for file in files {
        for one in file.old_path.iter().chain([&file.path]) {
            while common != "/" && !path::is_within(parent(one), common) {
                common = parent(common);
            }
        }
    }
    common
}
