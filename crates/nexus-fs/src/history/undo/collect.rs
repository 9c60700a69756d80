//! Selects the operations to undo from the operation log.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use nexus_api::{MOUNT_SESSION, NEEDS_JOB, proposal_paths};
use nexus_kernel::{Error, Freshness, Result, Revision, Scan};
use nexus_macros::compile_once;

use super::limits::{Extent, RECORDS, too_much};
use super::remainder::Remains;
use super::request::Request;
use super::selection::{Selection, Touch};
use super::{UNDO_OPERATIONS_MAX, UndoWhat, marks};
use crate::history::activity::moved_from;
use crate::history::handover::{Handovers, Side};
use crate::history::identity::{Directories, Identity, before};
use crate::history::log::{self, Change, ChangeKind, Record, Whole};
use crate::keys;
use crate::session::Session;
use crate::types::At;

/// The number of log rows read at a time.
const PAGE: usize = 500;
/// The maximum number of log records that one commit's operations are searched in.
const LOOK_MAX: usize = 1_000_000;
/// The maximum number of delegates that are examined when their short name has nothing to undo.
const NAMESAKES_MAX: usize = 10;
/// The revision after which operations are selected, and the last one.
pub(super) type Span = [Revision; 2];

/// Builds a [`Selection`] from log records.
pub(super) struct Collector<'c> {
    pub session: &'c Session,
    pub request: &'c Request,
    pub extent: Extent<'c>,
    pub selection: Selection,
    pub directories: Directories<'c>,
    pub handovers: Handovers<'c>,
    /// The wanted operations in each fork, wherever they are and even if they are undone.
    pub in_forks: BTreeMap<u64, BTreeSet<Revision>>,
    /// Deletions of directories that only contain the paths that were asked for.
    pub around: Vec<Touch>,
    /// The paths that were asked for, below which changes are hidden from the caller.
    pub hiding: BTreeSet<&'c str>,
    pub sees_all: bool,
    span: Span,
    /// Whether each undo that reverted a wanted operation is wanted itself.
    undos: HashMap<Revision, bool>,
    bytes: usize,
}

impl Session {
    pub(super) async fn span(&self, what: &UndoWhat) -> Result<Span> {
        self.zone.prepared.admit_read_of_all().await?;
        let newest = self.zone.revision().await?;
        Ok(match what {
            UndoWhat::Operation(revision) => {
                self.zone.check_reached(*revision).await?;
                self.check_reaches_back_to(*revision).await?;
                [before(*revision), *revision]
            }
            UndoWhat::Range { from, to } => {
                check_range(*from, *to)?;
                [before(*from).min(newest), newest.min(*to)]
            }
            UndoWhat::OfSession(_) => [Revision::ZERO, newest],
            UndoWhat::OfActor { since, until, .. } => [
                self.point_or(since.as_ref(), Revision::ZERO).await?,
                self.point_or(until.as_ref(), newest).await?,
            ],
        })
    }

    /// Returns the wanted operations, limited to the changes that the caller may see and asked for.
    #[compile_once]
    pub(super) async fn select(
        &self,
        request: &Request,
        span: Span,
        extent: Extent<'_>,
    ) -> Result<Selection> {
        let mut collector = Collector {
            session: self,
            request,
            extent,
            selection: Selection {
                authors: request.authors(),
                ..Selection::default()
            },
            directories: Directories::new(self.view(At::Latest).await?, span[1]),
            handovers: Handovers::of(self.view(At::Latest).await?).await?,
            in_forks: BTreeMap::new(),
            around: Vec::new(),
            hiding: BTreeSet::new(),
            sees_all: self.sees_all().await?,
            span,
            undos: HashMap::new(),
            bytes: 0,
        };
        match &request.what {
            UndoWhat::Operation(revision) => collector.add_one(*revision).await?,
            UndoWhat::OfSession(session) => collector.add_session(session).await?,
            UndoWhat::Range { .. } | UndoWhat::OfActor { .. } => collector.add_span().await?,
        }
        collector.add_merges().await?;
        collector.leave_out_updated().await?;
        collector.split_trees().await?;
        let Collector {
            mut selection,
            hiding,
            ..
        } = collector;
        request.scope.limit(&mut selection, &hiding);
        if request.allows_job && matches!(extent, Extent::Commit(_)) {
            self.check_may_fit(&selection)?;
        }
        Ok(selection)
    }

    /// Fails before any row is read if the deleted files alone would not fit in a commit.
    pub(super) fn check_may_fit(&self, selection: &Selection) -> Result<()> {
        /// Bringing a file back writes and guards its inode and its name, and guards its history.
        const ITEMS: usize = 5;
        let mut known = BTreeSet::new();
        let deleted = selection
            .touches
            .iter()
            .filter(|it| known.insert(it.ino) && it.is_deletion());
        match deleted.count() * ITEMS > self.zone.metastore.limits().txn_items_max {
            true => Err(too_much()),
            false => Ok(()),
        }
    }

    async fn point_or(&self, at: Option<&At>, otherwise: Revision) -> Result<Revision> {
        match at {
            Some(at) => self.point(at).await,
            None => Ok(otherwise),
        }
    }

    /// Fails if history no longer has the state before a revision.
    pub(super) async fn check_reaches_back_to(&self, revision: Revision) -> Result<()> {
        self.zone.check_readable(before(revision)).await
    }

    /// Fails if retention has collected the start of the selected log range, to prevent a partial
    /// undo. Call this after reading, because the floor rises before rows are deleted.
    fn check_log_reaches(&self, after: Revision) -> Result<()> {
        let floor = self.zone.oldest_readable();
        if after >= floor {
            return Ok(());
        }
        Err(Error::not_found(
            "retention has removed the earliest of these operations from history, so they \
             cannot all be undone; undo a later range, or an actor's operations since a \
             later point",
        )
        .with("oldest_readable", floor))
    }

    /// Returns the log records that exist for these revisions. Callers pass only a few at a time,
    /// because a record can be megabytes in size.
    pub(super) async fn some_records(&self, revisions: &[Revision]) -> Result<Vec<Whole>> {
        self.caller.check_may_continue()?;
        assert!(
            revisions.len() <= RECORDS,
            "the records are read in one request"
        );
        let keys: Vec<Bytes> = revisions.iter().map(|r| keys::log(*r)).collect();
        let metastore = &self.zone.metastore;
        let values = metastore.get_many(&keys, Freshness::Linearizable).await?;
        let mut records = Vec::new();
        for (key, value) in keys.iter().zip(values) {
            let Some(value) = value else { continue };
            let head = log::decode(key, value.bytes)?;
            records.extend(head.whole(&**metastore).await?);
        }
        Ok(records)
    }

    /// Applies `keep` to each log record that exists for these revisions, and returns the results.
    pub(crate) async fn of_records<T>(
        &self,
        revisions: &[Revision],
        keep: impl Fn(Record) -> T,
    ) -> Result<BTreeMap<Revision, T>> {
        let mut kept = BTreeMap::new();
        for revisions in revisions.chunks(RECORDS) {
            let records = self.some_records(revisions).await?.into_iter();
            kept.extend(records.map(|whole| (whole.record.revision, keep(whole.record))));
        }
        Ok(kept)
    }
}

impl Collector<'_> {
    async fn add_one(&mut self, revision: Revision) -> Result<()> {
        let session = self.session;
        for whole in session.some_records(&[revision]).await? {
            self.add(whole.record).await?;
        }
        let Selection {
            operations,
            remaining,
            ..
        } = &self.selection;
        if operations.is_empty() && remaining.is_empty() && self.around.is_empty() {
            return Err(no_operation(revision));
        }
        // A job that resumes may have undone the operation itself.
        if let Some(by) = session.marks([revision].iter()).await?.get(&revision)
            && matches!(self.extent, Extent::Commit(_))
        {
            return Err(Error::already_exists(
                "this operation has already been undone; to reapply it, undo the \
                 operation that undid it",
            )
            .with("operation", revision)
            .with("undone_by", by));
        }
        if !self.request.is_save {
            return Ok(());
        }
        let mut steps = Identity::new(session).steps_of_save(revision).await?;
        if !steps.remove(&revision) {
            let message = "this operation only concerned a temporary file, which is gone";
            return Err(Error::already_exists(message).with("operation", revision));
        }
        self.add_revisions(&Vec::from_iter(steps)).await
    }

    async fn add_span(&mut self) -> Result<()> {
        let ([after, until], session) = (self.span, self.session);
        let scan = Scan::forward(keys::log_between(after, until.max(after)), PAGE);
        let (mut pages, mut looked) = (
            session.zone.scanner(scan.bytes_max(log::HEADS_BYTES_MAX)),
            0,
        );
        while let Some(rows) = pages.next_page().await? {
            session.caller.check_may_continue()?;
            looked += rows.len();
            if looked > LOOK_MAX
                && !self.request.allows_job
                && matches!(self.extent, Extent::Commit(_))
            {
                return Err(Error::limit(
                    "there are more than 1000000 operations between these points; choose \
                     points that are closer together",
                )
                .with(NEEDS_JOB, true));
            }
            let heads = rows
                .into_iter()
                .map(|row| log::decode(&row.key, row.value.bytes));
            let mut heads: Vec<log::Head> = heads.collect::<Result<_>>()?;
            for head in &heads {
                self.note_namesake(&head.record.actor);
            }
            heads.retain(|head| self.wants(&head.record));
            let revisions = Vec::from_iter(heads.iter().map(|it| it.record.revision));
            let marks = session.marks(revisions.iter()).await?;
            for head in heads {
                if let Some(whole) = head.whole(&*session.zone.metastore).await? {
                    self.add_unless_undone(whole.record, &marks).await?;
                }
            }
        }
        session.check_log_reaches(after)
    }

    async fn add_session(&mut self, name: &str) -> Result<()> {
        let ([after, until], session) = (self.span, self.session);
        let scan = Scan::forward(keys::session_log_between(name, after, until), PAGE);
        let (mut pages, mut first) = (session.zone.scanner(scan), None);
        while let Some(rows) = pages.next_page().await? {
            let revisions =
                Vec::from_iter(rows.iter().map(|row| Revision(keys::last_number(&row.key))));
            first = first.or(revisions.first().copied());
            self.add_revisions(&revisions).await?;
        }
        let actors = &self.selection.actors;
        if name.starts_with(MOUNT_SESSION) && self.request.actors.is_empty() && actors.len() > 1 {
            return Err(Error::invalid(
                "several users or agents have had a mount at this path, so they share the session's \
                 name; choose one with --actor",
            )
            .with("actors", Vec::from_iter(actors.iter().cloned()).join(", ")));
        }
        // The session index keeps the last entry whose record was collected, so this detects an
        // incomplete session.
        first.map_or(Ok(()), |first| session.check_log_reaches(before(first)))
    }

    async fn add_revisions(&mut self, revisions: &[Revision]) -> Result<()> {
        let marks = self.session.marks(revisions.iter()).await?;
        for revisions in revisions.chunks(RECORDS) {
            for Whole { record, .. } in self.session.some_records(revisions).await? {
                self.note_namesake(&record.actor);
                if self.wants(&record) {
                    self.add_unless_undone(record, &marks).await?;
                }
            }
        }
        Ok(())
    }

    fn note_namesake(&mut self, actor: &str) {
        let (wanted, names) = (self.request.actors.first(), &mut self.selection.namesakes);
        let rest = wanted.and_then(|it| actor.strip_prefix(it.as_str()));
        if rest.is_some_and(|it| it.starts_with('~')) && !names.iter().any(|it| it == actor) {
            if names.len() == NAMESAKES_MAX {
                names.remove(0);
            }
            names.push(actor.to_owned());
        }
    }

    fn wants(&self, record: &Record) -> bool {
        let Request { what, actors, .. } = self.request;
        // What a person delegates is the agent's work, but what an agent delegates is its own.
        let delegator = record
            .on_behalf_of
            .as_ref()
            .filter(|it| it.starts_with("agent:"));
        let is_in_session = match what {
            UndoWhat::OfSession(name) => record.session.as_ref() == Some(name),
            _ => true,
        };
        let mut authors = delegator.into_iter().chain([&record.actor]);
        record.revision <= self.span[1]
            && is_in_session
            && (actors.is_empty() || authors.any(|it| actors.contains(it)))
    }

    /// If an operation and its undo are both wanted, both are undone, because they may have blocked
    /// other operations.
    async fn add_unless_undone(
        &mut self,
        record: Record,
        marks: &BTreeMap<Revision, Revision>,
    ) -> Result<()> {
        self.note_forks(&record).await?;
        let Some(by) = marks.get(&record.revision) else {
            return self.add(record).await;
        };
        if !self.undos.contains_key(by) {
            let undo = self.session.some_records(&[*by]).await?.pop();
            let scope = &self.request.scope;
            let is_wanted = undo.is_some_and(|Whole { record, .. }| {
                self.wants(&record) && record.changes.iter().any(|it| scope.has_prefix(&it.path))
            });
            self.undos.insert(*by, is_wanted);
        }
        if self.undos[by] {
            return self.add(record).await;
        }
        // Undoing a shared session for a second time must not take the other actor's work.
        if matches!(&self.request.what, UndoWhat::OfSession(name) if name.starts_with(MOUNT_SESSION))
            && !self.selection.actors.contains(&record.actor)
        {
            let seen = self.session.visible_part(record).await?;
            self.selection.actors.extend(seen.map(|it| it.actor));
        }
        Ok(())
    }

    async fn add(&mut self, record: Record) -> Result<()> {
        // Undoing an update's change would remove the whole fork.
        if !log::is_update(&record) && self.add_changes(&record, &record.changes).await? {
            self.selection.actors.insert(record.actor);
        }
        Ok(())
    }

    /// Adds those changes of an operation that the caller may see, and that are within the prefix.
    /// Returns whether there are any.
    pub(super) async fn add_changes(
        &mut self,
        record: &Record,
        changes: &[Change],
    ) -> Result<bool> {
        let (revision, mut left_out, mut is_selected) = (record.revision, Vec::new(), false);
        for change in changes.iter().filter(|it| !it.kind.leaves_files()) {
            let side = self.handovers.side(change, revision).await?;
            if side == Side::Subzone {
                continue;
            }
            if let Side::Border(path) = side {
                if self.request.scope.root_of(path).is_some()
                    && self.may_know(change, path, revision).await?
                {
                    let left = Remains::Border.at(Some(path.to_owned()));
                    self.selection.remaining.insert(left);
                }
                left_out.push(change.ino.0);
            } else if change.kind == ChangeKind::DirDelete
                && self.request.scope.lies_below(&change.path)
            {
                if self.may_know(change, &change.path, revision).await? {
                    self.around.extend(Touch::of(change, record));
                }
            } else if self.admits(change, revision).await? {
                Touch::of(change, record).try_for_each(|touch| self.push(touch))?;
                is_selected = true;
            } else {
                left_out.push(change.ino.0);
            }
        }
        if is_selected {
            let selection = &mut self.selection;
            selection.partial.extend(left_out.first().map(|_| revision));
            selection
                .hidden
                .extend(left_out.iter().map(|ino| (*ino, revision)));
            selection
                .records
                .extend(marks::summary(record).map(|it| (revision, it)));
        }
        Ok(is_selected)
    }

    /// Returns whether a change is visible and within the prefix, for a move at both of its paths.
    async fn admits(&mut self, change: &Change, when: Revision) -> Result<bool> {
        let (scope, mut is_whole, mut chosen) = (&self.request.scope, true, None);
        let mut is_hidden = false;
        for path in moved_from(change).into_iter().chain([&*change.path]) {
            if !scope.has_prefix(path) {
                is_whole = false;
            } else if !self.may_know(change, path, when).await? {
                (is_whole, is_hidden) = (false, true);
                // What is only proposed has not changed the shared tree.
                let is_in_same_tree =
                    |root: &&str| proposal_paths::contains(root) == proposal_paths::contains(path);
                self.hiding
                    .extend(scope.root_of(path).filter(is_in_same_tree));
            } else if scope.root_of(path).is_some() {
                chosen = Some(path);
            }
        }
        if let Some(path) = chosen.filter(|_| !is_whole) {
            self.selection.remaining.insert(match is_hidden {
                true => Remains::Hidden.at(None),
                false => Remains::OutsidePath.at(Some(path.to_owned())),
            });
        }
        Ok(is_whole)
    }

    pub(super) async fn may_know(
        &self,
        change: &Change,
        path: &str,
        when: Revision,
    ) -> Result<bool> {
        Ok(self.sees_all || self.session.may_know(change, path, when).await?)
    }

    pub(super) fn push(&mut self, touch: Touch) -> Result<()> {
        let Selection {
            operations,
            touches,
            ..
        } = &mut self.selection;
        self.bytes += touch.path.len();
        operations.insert(touch.revision);
        touches.push(touch);
        if operations.len() > UNDO_OPERATIONS_MAX && matches!(self.extent, Extent::Commit(_)) {
            return Err(too_much().with("operations_max", UNDO_OPERATIONS_MAX));
        }
        self.extent.check(touches.len(), self.bytes)
    }
}

/// Returns the same error whether the operation does not exist or is hidden from the caller.
fn no_operation(revision: Revision) -> Error {
    Error::not_found(
        "no operation with this number changed a file that you can see at this path; \
         `nexus log` lists the operations",
    )
    .with("operation", revision)
}

fn check_range(from: Revision, to: Revision) -> Result<()> {
    if from <= to && from > Revision::ZERO {
        return Ok(());
    }
    Err(Error::invalid(
        "invalid range of operations; the first revision must be at least 1 and not after \
             the last",
    )
    .with("from", from)
    .with("to", to))
}
