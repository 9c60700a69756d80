//! Reads the states of an inode on either side of a revision.

use nexus_kernel::{Entry, Result, Revision, Scan};

use super::{Identity, Name, Step};
use crate::keys;
use crate::records::{self, Ended, InodeRecord};

/// The number of history rows read at a time.
const PAGE: usize = 16;
/// The number of steps that one save is searched for.
pub(super) const SAVE_STEPS_MAX: usize = 10_000;

/// A state of an inode.
#[derive(Clone)]
pub(super) struct State {
    /// If the state was collected, this has only its location.
    pub record: InodeRecord,
    pub is_collected: bool,
    pub since: Revision,
    /// `None` for the current state.
    pub end: Option<Revision>,
}

impl State {
    fn ended(row: Entry) -> Result<Self> {
        let ended: Ended = records::decode(row.value.bytes)?;
        Ok(Self {
            is_collected: ended.collected().is_some(),
            since: Revision(ended.since),
            end: Some(Revision(keys::last_number(&row.key))),
            record: records::decode(ended.into_known())?,
        })
    }

    pub(super) fn name(&self) -> Name {
        (self.record.parent, self.record.name.clone())
    }

    /// Returns `false` for a file that was deleted while it was open.
    pub(super) fn is_named(&self) -> bool {
        self.is_collected || self.record.links > 0
    }
}

/// The states of an inode that one writer made without interruption, up to one of its steps.
pub(super) struct Past {
    /// The states that ended by that step, newest first.
    pub states: Vec<State>,
    /// Whether they go back to the creation of the inode.
    pub is_whole: bool,
    /// Whether they do, and each step is close to the next.
    pub is_recent: bool,
}

impl Identity<'_> {
    /// Returns the state of an inode at a revision or, if it did not exist then, its next state.
    pub(super) async fn state_from(&self, ino: u64, at: Revision) -> Result<Option<State>> {
        let live = Box::pin(self.view.inode(ino)).await?;
        if live.as_ref().is_none_or(|live| live.revision > at)
            && let Some(row) = self
                .view
                .tree
                .first_row(keys::inode_history_after(ino, at))
                .await?
        {
            return State::ended(row).map(Some);
        }
        Ok(live.map(|live| State {
            record: live.record.clone(),
            is_collected: false,
            since: live.revision,
            end: None,
        }))
    }

    /// Returns the state of an inode at a revision, if it had a name then.
    pub(super) async fn state_at(&self, ino: u64, at: Revision) -> Result<Option<State>> {
        let state = self.state_from(ino, at).await?;
        Ok(state.filter(|state| state.since <= at && state.is_named()))
    }

    /// Returns whether the writer of the commit `step` had only just created an inode.
    pub(crate) async fn is_prepared(&mut self, ino: u64, step: Revision) -> Result<bool> {
        Ok(self.past(ino, step).await?.is_recent)
    }

    /// Returns what the writer of the commit `step` had done to an inode before it.
    pub(super) async fn past(&mut self, ino: u64, step: Revision) -> Result<Past> {
        let mut range = keys::inode_history_before(ino, step.next());
        let (mut rows, mut has_more) = (Vec::<Entry>::new().into_iter(), true);
        let (mut states, mut is_whole, mut is_recent) = (Vec::<State>::new(), true, true);
        loop {
            // A `Scanner` pages only forwards.
            if rows.len() == 0 && has_more {
                let scan = Scan::backward(range.clone(), PAGE);
                let page = self.view.tree.scan(scan).await?;
                (rows, has_more) = (page.entries.into_iter(), page.more);
            }
            let Some(row) = rows.next() else { break };
            range.end = row.key.clone();
            let state = State::ended(row)?;
            let next = states.last().map_or(step, |next| next.since);
            is_whole = states.len() < SAVE_STEPS_MAX
                && self
                    .relate([state.since, step], Step::has_writer_of)
                    .await?
                && !self.view.is_shown(ino, state.since).await?;
            is_recent &= is_whole && self.are_close(state.since, next).await?;
            if !is_whole {
                break;
            }
            states.push(state);
        }
        Ok(Past {
            states,
            is_whole,
            is_recent,
        })
    }
}
