//! Turns the rehearsal of a merge into the pages of a review.

use std::collections::{BTreeSet, HashSet};

use bytes::Bytes;
use nexus_api::{ChangedValue, DiffMode, MergeEntry, MergeReview, ReviewMerge};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::apply::above;
use super::commit::Job;
use super::entries::{Entry, State};
use super::needs::{self, Groups};
use super::rehearsal::Rehearsal;
use super::sides::Sides;
use super::{MergeOptions, resolutions};
use crate::caller::{ContentRead, ReadKind};
use crate::history::authorship::author;
use crate::records::place;
use crate::session::Session;
use crate::steps::TORN_MAX;
use crate::tx::Tx;
use crate::types::{FileKind, ListOptions};
use crate::{DIFF_BYTES_MAX, path};

/// The number of entries of a moved directory that are examined.
const CARRIED_MAX: usize = 100;
/// The largest diff that is shown.
const SHOWN_BYTES_MAX: usize = 2 << 20;
/// Comparing a document takes long, so it fills this much of a page, however short its diff is.
const DOCUMENT_BYTES: usize = ReviewMerge::PAGE_BYTES / 16;

#[compile_once]
impl Session {
    /// Shows what [`merge_requested`](Self::merge_requested) would change.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` for a cursor if the result has changed. Otherwise fails as a dry run does.
    pub async fn review_merge(&self, request: &ReviewMerge) -> Result<MergeReview> {
        self.check_fork_is_in_one_zone(&request.fork).await?;
        Ok(self.review_without_mounts(request, false).await?.0)
    }

    /// Reviews this zone's part of a fork. Also returns the old and the new path of each moved directory.
    /// With `is_private`, the caller need not be able to open the fork, and gets only the entries that they may
    /// read in the target. Whoever sets it decides who may review the fork.
    #[doc(hidden)]
    pub async fn review_without_mounts(
        &self,
        request: &ReviewMerge,
        is_private: bool,
    ) -> Result<(MergeReview, Vec<(String, String)>)> {
        let system = Session::new(&self.zone, Context::system());
        let job = Job {
            session: self,
            system: &system,
            is_private,
            fork: &request.fork,
            options: MergeOptions {
                into: request.into.clone(),
                strategy: request.strategy,
                ..MergeOptions::default()
            },
            resolutions: resolutions::by_path(&request.resolutions)?,
        };
        let mut attempt = 0;
        loop {
            let mut tx = Tx::begin(&job.session.caller, attempt);
            let sides = job.sides(&mut tx, attempt).await?;
            let rehearsal = Box::pin(Rehearsal::of(&job, &sides, &mut tx, attempt)).await;
            if rehearsal.is_err() && tx.is_torn() && attempt < TORN_MAX {
                attempt += 1;
                continue;
            }
            let rehearsal = rehearsal.map_err(|error| sides.history.explain(error))?;
            let page = Box::pin(page(self, &sides, &rehearsal, request)).await?;
            return Ok((page, moves(&rehearsal)));
        }
    }
}

fn moves(rehearsal: &Rehearsal) -> Vec<(String, String)> {
    let moved = rehearsal.visible().filter_map(moved_directory);
    moved
        .map(|[from, to]| (from.path.clone(), to.path.clone()))
        .collect()
}

fn moved_directory(entry: &Entry) -> Option<[&State; 2]> {
    let states = [entry.before.as_ref()?, entry.after.as_ref()?];
    (entry.is_placed() && states[0].record.is_dir()).then_some(states)
}

/// Returns the positions of the entries that a request lists.
fn listed(entries: &[Entry], request: &ReviewMerge) -> Result<Vec<usize>> {
    let mut tops = HashSet::new();
    for top in &request.paths {
        tops.insert(path::normalize(top)?);
    }
    let is_listed = |entry: &Entry| {
        let mut around = entry.enclosing_paths();
        !entry.is_hidden && (tops.is_empty() || around.any(|it| tops.contains(it)))
    };
    Ok((0..entries.len())
        .filter(|index| is_listed(&entries[*index]))
        .collect())
}

async fn page(
    session: &Session,
    sides: &Sides<'_>,
    rehearsal: &Rehearsal,
    request: &ReviewMerge,
) -> Result<MergeReview> {
    let (limit, (skipped, token)) = (request.page_size()?, request.position()?);
    if let Some(token) = token {
        rehearsal.check(sides, token).await?;
    }
    if request.diffs {
        let read = ContentRead::of_tree(ReadKind::Diff, &sides.fork_path, &sides.fork_chain);
        sides.session.caller.admit_read(read).await?;
    }
    let (all, listed) = (&rehearsal.entries, listed(&rehearsal.entries, request)?);
    let needs = needs::of(all, &mut Groups::of(sides, &rehearsal.changes, all).await?);
    let (mut entries, mut bytes) = (Vec::new(), 0);
    for index in listed.iter().copied().skip(skipped).take(limit) {
        if bytes >= ReviewMerge::PAGE_BYTES {
            break;
        }
        session.caller.check_may_continue()?;
        let mut shown = describe(all, index, &needs[index])?;
        add_carried(session, all, &all[index], &mut shown).await?;
        if request.diffs {
            Box::pin(add_diff(session, &all[index], &mut shown)).await?;
        }
        bytes += shown.bytes() + usize::from(!shown.notes.is_empty()) * DOCUMENT_BYTES;
        entries.push(shown);
    }
    let conflicts = rehearsal.visible().flat_map(|it| &it.conflicts);
    let mut review = MergeReview {
        fork: sides.fork_path.clone(),
        into: sides.target.path.clone(),
        token: token.map_or_else(|| rehearsal.token(sides), str::to_owned),
        entries,
        total: listed.len() as u64,
        hidden: rehearsal.hidden() as u64,
        unresolved: conflicts.filter(|it| !it.resolved).count() as u64,
        backups: rehearsal.backups.clone(),
        copied_links: rehearsal.copied_links.clone(),
        new_readers: rehearsal.new_readers.clone(),
        next: None,
    };
    review.set_next(skipped);
    Ok(review)
}

fn describe(all: &[Entry], index: usize, needs: &BTreeSet<usize>) -> Result<MergeEntry> {
    let entry = &all[index];
    let [before, after] = entry.shown()?;
    let text = |value: &Bytes| match std::str::from_utf8(value) {
        Ok(text) => text.to_owned(),
        Err(_) => format!("0x{}", hex::encode(value)),
    };
    let metadata = entry
        .metadata
        .iter()
        .map(|(key, [before, after])| ChangedValue {
            key: key.clone(),
            before: before.as_ref().map(text),
            after: after.as_ref().map(text),
        });
    // The rehearsal writes the text of a resolution as the system.
    let author = changed_files(entry)[1].map(|it| author(&it.record));
    let author = author.filter(|it| *it != Context::system().principal.actor());
    let needs = needs
        .iter()
        .map(|index| &all[*index])
        .filter(|it| !it.is_hidden);
    Ok(MergeEntry {
        path: entry.path.clone(),
        old_path: entry.old_path().cloned(),
        kind: entry.kind().to_owned(),
        digest: entry.digest.clone(),
        before,
        after,
        metadata: metadata.collect(),
        author: author.map(str::to_owned),
        conflicts: entry.conflicts.iter().cloned().map(Into::into).collect(),
        needs: needs.map(|it| it.path.clone()).collect(),
        carries: Vec::new(),
        carries_more: false,
        diff: None,
        notes: Vec::new(),
        not_shown: None,
    })
}

/// Lists what moves with a directory, and has no entry of its own.
async fn add_carried(
    session: &Session,
    all: &[Entry],
    entry: &Entry,
    shown: &mut MergeEntry,
) -> Result<()> {
    let Some([from, to]) = moved_directory(entry) else {
        return Ok(());
    };
    let options = ListOptions {
        recursive: true,
        limit: CARRIED_MAX,
        ..ListOptions::default()
    };
    let page = session.list(&from.path, options).await?;
    let (mut own, mut displaced) = (HashSet::new(), HashSet::new());
    for other in all {
        let Some(before) = &other.before else {
            continue;
        };
        if before.path != from.path && path::is_within(&before.path, &from.path) {
            own.insert(before.path.as_str());
            displaced.extend(other.is_displaced().then_some(before.path.as_str()));
        }
    }
    for child in &page.entries {
        if !own.contains(child.path.as_str())
            && !above(&child.path).any(|it| displaced.contains(it))
            && let Some(rest) = child.path.strip_prefix(&from.path)
        {
            shown.carries.push(format!("{}{rest}", to.path));
        }
    }
    shown.carries_more = page.next.is_some();
    Ok(())
}

/// Returns the old and the new state of a file, as far as they exist, if its content changes.
fn changed_files(entry: &Entry) -> [Option<&State>; 2] {
    let files = [&entry.before, &entry.after].map(|state| {
        state
            .as_ref()
            .filter(|it| it.record.file_kind() == FileKind::File)
    });
    match files {
        [Some(old), Some(new)] if old.record.etag == new.record.etag => [None, None],
        files => files,
    }
}

async fn add_diff(session: &Session, entry: &Entry, shown: &mut MergeEntry) -> Result<()> {
    let files = changed_files(entry);
    if files.iter().all(Option::is_none) {
        return Ok(());
    }
    let reasons = [Kind::LimitExceeded, Kind::PermissionDenied, Kind::Corrupt];
    match compare(session, &entry.path, files).await {
        Ok((diff, notes)) => (shown.diff, shown.notes) = (Some(diff), notes),
        Err(error) if reasons.contains(&error.kind()) => {
            shown.not_shown = Some(error.message().to_owned());
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Returns the hunks of a diff, and its notes.
async fn compare(
    session: &Session,
    path: &str,
    files: [Option<&State>; 2],
) -> Result<(String, Vec<String>)> {
    if let Some(old) = files[0] {
        let read = ContentRead::of_file(ReadKind::Diff, &old.path, &old.chain, &old.record);
        session.caller.admit_read(read).await?;
    }
    let contents = [
        content(session, files[0]).await?,
        content(session, files[1]).await?,
    ];
    let diff = session
        .diff_contents(path, contents, DiffMode::Unified)
        .await?;
    let (hunks, notes) = match diff.readable {
        Some(readable) => (readable.text, readable.notes),
        None if diff.binary.is_some() => {
            return Err(Error::limit(
                "the content is binary, so its lines are not compared",
            ));
        }
        None => {
            let hunks = diff
                .text
                .split_inclusive('\n')
                .skip_while(|it| !it.starts_with("@@ "));
            (hunks.collect(), Vec::new())
        }
    };
    if hunks.len() > SHOWN_BYTES_MAX {
        return Err(Error::limit(
            "the diff has more than 2 MiB, which is too much to show",
        ));
    }
    Ok((hunks, notes))
}

async fn content(session: &Session, file: Option<&State>) -> Result<Option<Bytes>> {
    let Some(State { record, .. }) = file else {
        return Ok(None);
    };
    if record.size > DIFF_BYTES_MAX {
        return Err(Error::limit(
            "the content has more than 16 MiB, which is too much to compare",
        ));
    }
    if record.place == place::INLINE && record.inline.len() as u64 != record.size {
        return Err(Error::limit(
            "both sides have changed more than 16 MiB of text; merge some other entries first",
        ));
    }
    let bytes = session
        .zone
        .tree
        .content
        .bytes(record, 0..record.size)
        .await?;
    Ok(Some(bytes))
}
