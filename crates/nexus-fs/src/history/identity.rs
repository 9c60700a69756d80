//! Decides what is the same file, what is one save, and which files form a unit.
//!
//! History is stored by inode, but most programs save a file by giving its name to a new inode. A
//! *file* is therefore a chain of inodes. Writes and renames keep it, so the only question arises at
//! a *handover*, where a name that held one inode next holds another. [`evidence`] reads what
//! happened around a handover, and [`rule`] judges it. Nothing is stored, so the answers apply to
//! history of any age.

use std::collections::HashMap;
use std::sync::Arc;

use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::Action;
use nexus_service_api::helpers::{is_permitted, none_if};

use crate::history::log::{self, RESTORE, Record, UNDO};
use crate::records::{InodeRecord, MOUNT};
use crate::session::Session;
use crate::view::View;
use crate::{keys, path};

mod backups;
mod evidence;
mod following;
mod git_index;
mod names;
mod rule;
mod saves;
mod states;
mod transfers;
mod units;

pub use backups::{is_backup, is_rotated};
pub(crate) use git_index::merge_indexes;
pub use git_index::staged;
pub(crate) use rule::{Likeness, Verdict};
pub(crate) use saves::Role;
pub(crate) use units::{Directories, has_same_entries, is_database, is_object};
pub use units::{GIT_HEAD, GIT_INDEX, GIT_LAYOUT, GIT_OBJECTS, INDEX_BYTES_MAX, PAGE_BYTES_MIN};

/// The longest pause between two steps of one save, in nanoseconds.
pub const PAUSE_MAX: u64 = 10_000_000_000;
/// The longest time that a program takes to write to a file that it has emptied, as in `make > log`.
const REFILL_MAX: u64 = 3_600_000_000_000;
/// The number of steps that are cached.
const STEPS_MAX: usize = 10_000;

/// A name in a directory.
pub(crate) type Name = (u64, String);

/// The passing of a name from one inode to the next.
#[derive(Clone, Debug)]
pub(crate) struct Handover {
    pub old: u64,
    /// The revision at which `old` lost the name.
    pub freed: Revision,
    pub new: u64,
    /// The revision at which `new` got the name.
    pub filled: Revision,
    pub verdict: Verdict,
    /// Whether `old` lives on under another name.
    pub keeps_old: bool,
    /// Whether `new` was created, or brought back by an undo, in order to get the name.
    pub is_new: bool,
    pub by_one_program: bool,
}

/// Who made a commit, and when.
pub(crate) struct Step(Record);

impl Step {
    pub(crate) fn of(record: &Record) -> Self {
        Self(record.with_changes(Vec::new()))
    }

    /// Returns the log record, without its changes.
    pub(crate) fn commit(&self) -> &Record {
        &self.0
    }

    /// Returns the actor, if the step is a merge.
    pub(crate) fn merger(&self) -> Option<&str> {
        (self.0.operation.as_deref() == Some(log::MERGE)).then_some(self.0.actor.as_str())
    }

    pub(crate) fn program(&self) -> Option<&str> {
        self.0.program.as_deref()
    }

    /// Returns whether one actor made both steps, with one key and in one session.
    fn has_writer_of(&self, Self(other): &Self) -> bool {
        let Self(own) = self;
        (&own.actor, &own.key_id, &own.session) == (&other.actor, &other.key_id, &other.session)
    }

    /// Returns whether both steps can belong to one save.
    pub(crate) fn is_close_to(&self, other: &Self) -> bool {
        let are_plain = !self.is_undo() && !other.is_undo();
        self.0.revision == other.0.revision
            || are_plain && self.is_near(other) && self.has_writer_of(other)
    }

    /// Returns whether the pause between two steps is short, whoever made them.
    pub(crate) fn is_near(&self, other: &Self) -> bool {
        self.0.time.0.abs_diff(other.0.time.0) <= PAUSE_MAX
    }

    fn may_be_refilled_by(&self, other: &Self) -> bool {
        let is_soon = self.0.time.0.abs_diff(other.0.time.0) <= REFILL_MAX;
        self.is_close_to(other)
            || is_soon && self.has_writer_of(other) && self.has_program_of(other)
    }

    fn has_program_of(&self, other: &Self) -> bool {
        self.program().is_some() && self.program() == other.program()
    }

    fn is_undo(&self) -> bool {
        matches!(self.0.operation.as_deref(), Some(UNDO | RESTORE))
    }
}

/// Answers one caller's questions about files and saves.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Identity<'a> {
    session: &'a Session,
    view: View<'a>,
    steps: HashMap<Revision, Option<Arc<Step>>>,
    written: HashMap<u64, transfers::Written>,
    sees_all: Option<bool>,
}

impl<'a> Identity<'a> {
    pub(crate) fn new(session: &'a Session) -> Self {
        let view = View {
            tree: &session.zone,
            at: None,
            fresh: false,
            overlay: None,
            baseline: None,
        };
        Self {
            session,
            view,
            steps: HashMap::new(),
            written: HashMap::new(),
            sees_all: None,
        }
    }

    /// Returns `None` for housekeeping, and for a commit that retention has removed from the log.
    pub(crate) async fn step(&mut self, revision: Revision) -> Result<Option<Arc<Step>>> {
        if let Some(known) = self.steps.get(&revision) {
            return Ok(known.clone());
        }
        self.session.caller.check_may_continue()?;
        if self.steps.len() >= STEPS_MAX {
            self.steps.clear();
        }
        let step = self.record(revision).await?;
        let step = step.map(|record| Arc::new(Step::of(&record)));
        self.steps.insert(revision, step.clone());
        Ok(step)
    }

    /// Returns a log record, with the changes of its first row.
    async fn record(&self, revision: Revision) -> Result<Option<Record>> {
        let key = keys::log(revision);
        let row = self.view.get(&key).await?;
        row.map(|row| Ok(log::decode(&key, row.bytes)?.record))
            .transpose()
    }

    /// Returns whether both commits are known, and `relation` holds between them.
    async fn relate(
        &mut self,
        [one, other]: [Revision; 2],
        relation: fn(&Step, &Step) -> bool,
    ) -> Result<bool> {
        let steps = self.step(one).await?.zip(self.step(other).await?);
        Ok(steps.is_some_and(|(one, other)| relation(&one, &other)))
    }

    /// Returns whether a commit replaced a directory with a zone of its own, which has copies of its files.
    pub(crate) async fn is_split(&self, revision: Revision) -> Result<bool> {
        match self
            .record(revision)
            .await?
            .as_ref()
            .map(|it| &it.changes[..])
        {
            Some([old, new]) if old.path == new.path => Ok(self
                .view
                .last_state(new.ino.0)
                .await?
                .is_some_and(|it| it.kind == MOUNT)),
            _ => Ok(false),
        }
    }

    /// Returns whether the files that a commit deleted may live on in another zone.
    pub(crate) async fn leaves_zone(&mut self, revision: Revision) -> Result<bool> {
        let step = self.step(revision).await?;
        Ok(
            step.is_some_and(|it| it.0.operation.as_deref() == Some("transaction"))
                || self.is_split(revision).await?,
        )
    }

    /// Returns whether the commit `removal` took an inode's file to another zone of the tree or back,
    /// or replaced it with a file from there.
    pub(crate) async fn has_moved_on(&mut self, ino: u64, removal: Revision) -> Result<bool> {
        let last = self.view.last_state(ino).await?.unwrap_or_default();
        let heir = self
            .view
            .as_of(removal)
            .dentry(last.parent, &last.name)
            .await?;
        if let Some((heir, _)) = heir.filter(|it| it.1 == removal)
            && let Some(state) = self.view.last_state(heir.ino).await?
            && state.arrival(heir.ino).is_some()
        {
            return Ok(true);
        }
        Ok(last.departure(ino).is_some()
            || last.arrival(ino).is_some() && self.is_undo(removal).await?)
    }

    async fn is_undo(&mut self, revision: Revision) -> Result<bool> {
        Ok(self
            .step(revision)
            .await?
            .is_some_and(|step| step.is_undo()))
    }

    async fn are_close(&mut self, one: Revision, other: Revision) -> Result<bool> {
        self.relate([one, other], Step::is_close_to).await
    }

    /// Returns whether the caller may read a state of an inode where it lay at a revision. Being the
    /// same file grants no access.
    pub(crate) async fn may_read(
        &mut self,
        ino: u64,
        state: &InodeRecord,
        at: Revision,
    ) -> Result<bool> {
        if self.sees_all().await? {
            return Ok(true);
        }
        if state.links > 0 {
            return Ok(self.readable_path(ino, state, at).await?.is_some());
        }
        // A file that was removed while it was open counts as lying under its last name.
        let then = self.view.as_of(at);
        let above = none_if(Kind::NotFound, Box::pin(then.path_of(state.parent)).await)?;
        let place = above.flatten().map(|above| place_below(above, ino, state));
        Ok(self.if_readable(place).await?.is_some())
    }

    pub(crate) async fn sees_all(&mut self) -> Result<bool> {
        if self.sees_all.is_none() {
            self.sees_all = Some(self.session.sees_all().await?);
        }
        Ok(self.sees_all == Some(true))
    }

    /// Returns the path of a state at a revision, if the caller may read it there. If retention has
    /// removed the directories of that time, their current paths apply.
    pub(crate) async fn readable_path(
        &self,
        ino: u64,
        state: &InodeRecord,
        at: Revision,
    ) -> Result<Option<String>> {
        let place = self.place_at(ino, state, at).await?;
        self.if_readable(place).await
    }

    /// Returns where a state lay at a revision. It checks no permissions.
    pub(crate) async fn place_at(
        &self,
        ino: u64,
        state: &InodeRecord,
        at: Revision,
    ) -> Result<Option<Place>> {
        let then = self.view.as_of(at);
        let place = match none_if(Kind::NotFound, Box::pin(then.path_of(ino)).await)? {
            Some(place) => place,
            None => Box::pin(self.view.path_of(state.parent))
                .await?
                .map(|above| place_below(above, ino, state)),
        };
        Ok(place)
    }

    pub(crate) async fn if_readable(&self, place: Option<Place>) -> Result<Option<String>> {
        let Some((path, chain)) = place else {
            return Ok(None);
        };
        let reading = self.session.caller.permit(Action::Read, &path, &chain);
        Ok(is_permitted(reading.await)?.then_some(path))
    }
}

/// A path, and the inodes along it.
pub(crate) type Place = (String, Vec<u64>);

fn place_below((above, chain): Place, ino: u64, state: &InodeRecord) -> Place {
    (path::join(&above, &state.name), [chain, vec![ino]].concat())
}

/// Returns the revision before this one.
pub(crate) const fn before(revision: Revision) -> Revision {
    Revision(revision.0.saturating_sub(1))
}
