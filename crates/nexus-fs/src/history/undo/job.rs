//! Reverts a selection of any size, in several commits.
//!
//! The selection is cut into [parts](super::partition), and each is undone like a small selection.
//! All parts are checked for conflicts before the first is committed. Repeating a part changes
//! nothing, so a job resumes by selecting again what is not yet undone.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use nexus_api::{NEEDS_JOB, Restore, Undo};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::helpers::none_if;
use serde::{Deserialize, Serialize};

use super::attempts::Attempts;
use super::limits::Extent;
use super::meanwhile::Meanwhile;
use super::partition::Partition;
use super::remainder::Remains;
use super::request::Request;
use super::restore::Restoration;
use super::selection::{Part, Selection};
use super::timeline::IMPLIED;
use super::work::{Choices, Outcome};
use super::{OnConflict, UndoReport};
use crate::checkpoint::Checkpoint;
use crate::history::log::Heads;
use crate::keys;
use crate::path::{self, is_within};
use crate::session::Session;
use crate::types::At;

/// The number of times that a part is tried. It can depend on a later one, which empties a directory.
const PASSES_MAX: usize = 8;
/// The maximum length of each list in the report.
const LISTED_MAX: usize = 1_000;

/// How far an undo or a restore in several commits has come.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct UndoProgress {
    /// The number of changes to revert.
    pub total: u64,
    /// The number of changes that have been checked for conflicts.
    pub checked: u64,
    /// The number of changes that have been reverted or skipped.
    pub done: u64,
    /// The number of commits so far.
    pub commits: u64,
    /// The revision after which changes are reverted, and the last one.
    span: Option<[u64; 2]>,
    is_checked: bool,
}

#[compile_once]
impl Session {
    /// Works like [`undo_request`](Self::undo_request), but makes as many commits as it needs. To resume,
    /// pass the last progress that `checkpoint` received. Conflicts are not errors: those found in
    /// advance prevent every commit if the request says to abort, and later ones are skipped. The report
    /// lists no operations, and at most 1,000 entries of each other kind.
    ///
    /// # Errors
    ///
    /// Fails as `undo_request` and `checkpoint` do. The commits that were made stay.
    pub async fn undo_in_parts(
        &self,
        undo: &Undo,
        mut from: UndoProgress,
        checkpoint: &dyn Checkpoint<UndoProgress>,
    ) -> Result<UndoReport> {
        let mut request = Request::of(undo)?;
        request.scope.widen_for_file(self).await;
        let span = match from.span {
            Some(span) => span,
            None => *from
                .span
                .insert(self.span(&request.what).await?.map(|it| it.0)),
        };
        checkpoint.reached(&from).await?;
        let selection = self
            .select(&request, span.map(Revision), Extent::Job)
            .await?;
        Job::new(self, selection, from, checkpoint)
            .await?
            .run(request.choices)
            .await
    }

    /// Works like [`undo_in_parts`](Self::undo_in_parts), for a restore. What others write after it has
    /// started is kept.
    ///
    /// # Errors
    ///
    /// Fails as [`restore`](Self::restore) and `checkpoint` do. The commits that were made stay.
    pub async fn restore_in_parts(
        &self,
        restore: &Restore,
        mut from: UndoProgress,
        checkpoint: &dyn Checkpoint<UndoProgress>,
    ) -> Result<UndoReport> {
        let request = Restoration::of(restore)?;
        let [point, started] = match from.span {
            Some(span) => span,
            None => {
                let point = self.point(&At::try_from(&restore.at)?).await?;
                *from.span.insert([point.0, self.zone.revision().await?.0])
            }
        };
        checkpoint.reached(&from).await?;
        let mut selection = request.select(self, Revision(point), Extent::Job).await?;
        selection.meanwhile = Meanwhile::since(Revision(started));
        Job::new(self, selection, from, checkpoint)
            .await?
            .run(request.choices)
            .await
    }
}

struct Job<'j> {
    session: &'j Session,
    selection: Selection,
    partition: Partition,
    /// The number of each operation's touches that are not undone yet.
    outstanding: HashMap<Revision, u32>,
    discarded: BTreeSet<u64>,
    progress: UndoProgress,
    checkpoint: &'j dyn Checkpoint<UndoProgress>,
}

impl<'j> Job<'j> {
    async fn new(
        session: &'j Session,
        mut selection: Selection,
        mut progress: UndoProgress,
        checkpoint: &'j dyn Checkpoint<UndoProgress>,
    ) -> Result<Self> {
        selection.is_final = true;
        let partition = Partition::of(session, &mut selection).await?;
        let mut outstanding = HashMap::new();
        for touch in &selection.touches {
            *outstanding.entry(touch.revision).or_default() += 1;
        }
        let left = selection.touches.len() as u64;
        progress.total = progress.total.max(left);
        progress.done = progress.total - left;
        let discarded = BTreeSet::new();
        Ok(Self {
            session,
            selection,
            partition,
            outstanding,
            discarded,
            progress,
            checkpoint,
        })
    }

    async fn run(mut self, mut choices: Choices) -> Result<UndoReport> {
        for path in choices.discard.chunks(1) {
            let found = self.session.inodes_to_discard(path).await;
            // A job that resumes may have removed the file already.
            self.discarded.extend(match self.progress.is_checked {
                true => none_if(Kind::NotFound, found)?.unwrap_or_default(),
                false => found?,
            });
        }
        let aborts = choices.on_conflict == OnConflict::Abort;
        if choices.dry_run || aborts && !self.progress.is_checked && self.may_conflict().await? {
            let mut report = self
                .check(&Choices {
                    dry_run: true,
                    diffs: choices.diffs.clone().filter(|_| choices.dry_run),
                    ..choices.clone()
                })
                .await?;
            if choices.dry_run || !report.conflicts.is_empty() {
                report.effects.retain(|_| choices.dry_run);
                return Ok(self.finish(report));
            }
        }
        if aborts {
            choices.on_conflict = OnConflict::Skip;
        }
        (self.progress.checked, self.progress.is_checked) = (self.progress.total, true);
        self.checkpoint.reached(&self.progress).await?;
        let report = self.apply(&choices).await?;
        Ok(self.finish(report))
    }

    /// Returns whether retention, or an operation in or above the selection's directory, can have caused
    /// a conflict. Reading the log is much quicker than planning every part twice.
    async fn may_conflict(&self) -> Result<bool> {
        let Selection {
            operations,
            touches,
            ..
        } = &self.selection;
        let (Some(first), Some(one)) = (operations.first(), touches.first()) else {
            return Ok(false);
        };
        let (zone, mut top) = (&self.session.zone, &*one.path);
        for touch in touches {
            while !is_within(&touch.path, top)
                && let Some((parent, _)) = path::split(top)
            {
                top = parent;
            }
        }
        let mut heads = Heads::oldest_first(*first, zone.revision().await?);
        while let Some(head) = heads.read(self.session).await? {
            if !operations.contains(&head.record.revision)
                && let Some(whole) = head.whole(&*zone.metastore).await?
            {
                let mut paths = whole
                    .record
                    .changes
                    .iter()
                    .flat_map(|it| it.old_path.iter().chain([&it.path]));
                if paths.any(|it| is_within(it, top) || is_within(top, it)) {
                    return Ok(true);
                }
            }
        }
        Ok(zone.first_row(keys::all_retention()).await?.is_some())
    }

    async fn check(&mut self, choices: &Choices) -> Result<UndoReport> {
        let (mut parts, mut report) = (self.partition.parts(), UndoReport::default());
        self.progress.checked = 0;
        while let Some((part, mut outcome)) = self.next(&mut parts, choices).await? {
            outcome.report.conflicts.retain(|_| outcome.is_blocked);
            add_changes(&mut report, &mut outcome.report);
            add_problems(&mut report, outcome.report);
            self.progress.checked += part.len() as u64;
            self.checkpoint.reached(&self.progress).await?;
        }
        Ok(report)
    }

    async fn apply(&mut self, choices: &Choices) -> Result<UndoReport> {
        let (mut parts, mut report) = (self.partition.parts(), UndoReport::default());
        for pass in 1.. {
            let (mut again, mut problems, commits) =
                (Vec::new(), UndoReport::default(), self.progress.commits);
            while let Some((part, mut outcome)) = self.next(&mut parts, choices).await? {
                self.progress.commits += outcome.report.revisions.len() as u64;
                self.progress.done += if pass == 1 { part.len() as u64 } else { 0 };
                add_changes(&mut report, &mut outcome.report);
                if outcome.keeps_directories || !outcome.report.conflicts.is_empty() {
                    add_problems(&mut problems, outcome.report);
                    again.insert(0, part);
                } else {
                    for touch in self.selection.touches[part]
                        .iter()
                        .filter(|_| outcome.is_whole)
                    {
                        self.outstanding
                            .entry(touch.revision)
                            .and_modify(|count| *count -= 1);
                    }
                    add_problems(&mut report, outcome.report);
                }
                self.checkpoint.reached(&self.progress).await?;
            }
            if self.progress.commits == commits || pass == PASSES_MAX {
                add_problems(&mut report, problems);
                break;
            }
            parts = again;
        }
        Ok(report)
    }

    /// Takes the next part from a stack and reverts it. A part that is too large is halved first.
    async fn next(
        &self,
        parts: &mut Vec<Range<usize>>,
        choices: &Choices,
    ) -> Result<Option<(Range<usize>, Outcome)>> {
        while let Some(range) = parts.pop() {
            let (part, mut attempts) = (self.part(range.clone(), choices), Attempts::default());
            loop {
                match attempts
                    .next(self.session, &part, choices, &self.discarded)
                    .await
                {
                    Ok(Some(outcome)) => return Ok(Some((range, outcome))),
                    Ok(None) => {}
                    Err(error) if error.fact(NEEDS_JOB).is_some() => break,
                    Err(error) => return Err(error),
                }
            }
            let middle = self.partition.middle(&self.selection.touches, &range).ok_or_else(|| {
                Error::limit(
                    "files that can only be reverted together do not fit in one commit; name the other \
                     paths, and copy these from the past with `nexus cp -r --at`",
                )
            })?;
            parts.extend([middle..range.end, range.start..middle]);
        }
        Ok(None)
    }

    fn part(&self, range: Range<usize>, choices: &Choices) -> Part<'_> {
        let is_older_half = !choices.dry_run && !self.partition.begins_group(range.start);
        let touches = &self.selection.touches[range];
        let mut counts = BTreeMap::<Revision, u32>::new();
        for touch in touches.iter().filter(|_| self.selection.point.is_none()) {
            *counts.entry(touch.revision).or_default() += 1;
        }
        let unfinished = counts
            .iter()
            .filter(|(by, count)| self.outstanding[by] > **count);
        Part {
            selection: &self.selection,
            touches,
            unfinished: unfinished.map(|(by, _)| *by).collect(),
            operations: counts.into_keys().collect(),
            until: if is_older_half {
                touches[0].revision
            } else {
                IMPLIED
            },
        }
    }

    fn finish(&self, report: UndoReport) -> UndoReport {
        let mut report = self.selection.complete(report);
        if report.conflicts.len().max(report.remaining.len()) > LISTED_MAX {
            report.conflicts.truncate(LISTED_MAX);
            report.remaining.truncate(LISTED_MAX - 1);
            report.remaining.push(Remains::More.at(None));
        }
        report.effects.sort_unstable();
        report.merged.sort_unstable();
        report.diffs.sort_by(|one, other| one.path.cmp(&other.path));
        report
    }
}

fn add<T>(list: &mut Vec<T>, more: Vec<T>, max: usize) {
    list.extend(more.into_iter().take(max.saturating_sub(list.len())));
}

fn add_changes(report: &mut UndoReport, part: &mut UndoReport) {
    report.revisions.append(&mut part.revisions);
    add(
        &mut report.diffs,
        std::mem::take(&mut part.diffs),
        LISTED_MAX,
    );
    add(
        &mut report.effects,
        std::mem::take(&mut part.effects),
        LISTED_MAX,
    );
}

/// Keeps one more conflict and remainder than is listed, which shows that the list is incomplete.
fn add_problems(report: &mut UndoReport, part: UndoReport) {
    add(&mut report.conflicts, part.conflicts, LISTED_MAX + 1);
    add(&mut report.remaining, part.remaining, LISTED_MAX + 1);
    add(&mut report.merged, part.merged, LISTED_MAX);
    add(&mut report.kept, part.kept, LISTED_MAX);
    add(&mut report.backups, part.backups, LISTED_MAX);
}
