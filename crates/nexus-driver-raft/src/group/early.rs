//! The leader's side of async mode. During an *async period* it applies entries *early*: as soon as
//! they are in its own log, and before they are committed. Raft itself is unchanged.
//!
//! One entry begins a period and another ends it. A leader that finds a period without an end knows
//! that acknowledged entries may be missing.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use nexus_kernel::{Op, Result};
use prost::Message;

use super::{Group, Task};
use crate::async_rows::{self, PERIOD};
use crate::config::{EARLY_ENTRIES_MAX, EARLY_LOG_FACTOR, RENEW_TICKS, STALL_TICKS};
use crate::error::not_leading;
use crate::state::Uncommitted;
use crate::wire::{Acknowledged, AsyncPeriod};

pub(super) struct Early {
    pub(super) uncommitted: Arc<Uncommitted>,
    /// Whether the state machine has yet to undo abandoned entries. Its reports are void until then.
    pub(super) is_rewinding: bool,
    /// `None` unless async mode has been requested in the current term.
    term: Option<AsyncTerm>,
}

#[derive(Default)]
struct AsyncTerm {
    number: u64,
    /// Alive while the zone is served in async mode.
    wanted: Weak<()>,
    is_in_period: bool,
    /// The entry that began or ended the latest period.
    boundary: u64,
    /// The proposed entries that are not known to be applied.
    unapplied: VecDeque<Unapplied>,
    /// The last entry that may be applied early.
    last_early: u64,
    /// The commit index, and the tick since which early entries have waited for it to advance.
    waiting: (u64, u64),
}

struct Unapplied {
    index: u64,
    is_transaction: bool,
    /// The command, if it may be applied early.
    early: Option<Bytes>,
}

impl Early {
    pub(super) fn new(uncommitted: Arc<Uncommitted>) -> Self {
        Self {
            uncommitted,
            is_rewinding: false,
            term: None,
        }
    }

    pub(super) fn is_in_period(&self) -> bool {
        self.term.as_ref().is_some_and(|it| it.is_in_period)
    }

    /// Returns whether a caller may be waiting for an entry that cannot be applied early.
    pub(super) fn awaits_quorum(&self) -> bool {
        self.term
            .as_ref()
            .is_none_or(|it| !it.is_in_period || it.unapplied.iter().any(|it| it.early.is_none()))
    }

    pub(super) fn note_proposed(&mut self, index: u64, is_transaction: bool, early: Option<Bytes>) {
        if let Some(term) = self.term.as_mut().filter(|it| it.is_in_period) {
            if early.is_some() {
                term.last_early = index;
            }
            term.unapplied.push_back(Unapplied {
                index,
                is_transaction,
                early,
            });
        }
    }
}

impl Drop for Early {
    fn drop(&mut self) {
        if self.uncommitted.last().is_some() {
            self.uncommitted.abandon();
        }
    }
}

impl Group {
    /// Keeps an async period going for as long as `wanted` is alive. Returns true once the period has
    /// begun or, if `wanted` is dead, once its end is committed.
    pub(crate) fn want_async(&mut self, number: u64, wanted: Weak<()>) -> Result<bool> {
        self.leading_in(number).ok_or_else(not_leading)?;
        let is_wanted = wanted.strong_count() > 0;
        let term = self.early.term.get_or_insert_default();
        (term.number, term.wanted) = (number, wanted);
        self.set_period(is_wanted && self.due_leader().is_none());
        let has_ended = |it: &AsyncTerm| !it.is_in_period && self.applied >= it.boundary;
        Ok(match is_wanted {
            true => self.out.confirmed.has_async_lease(number),
            false => self.early.term.as_ref().is_some_and(has_ended),
        })
    }

    /// Proposes the beginning or the end of a period, unless that has been done.
    pub(super) fn set_period(&mut self, begins: bool) {
        let current = self
            .early
            .term
            .as_ref()
            .filter(|it| it.is_in_period != begins && self.serves());
        let Some(number) = current.map(|it| it.number) else {
            return;
        };
        let period = AsyncPeriod {
            term: number,
            leader: self.members().get(self.id()).cloned(),
        };
        let op = match begins {
            true => Op::Put(PERIOD.into(), period.encode_to_vec().into()),
            false => Op::Delete(PERIOD.into()),
        };
        // Raft refuses the entry during a leadership transfer, and a later tick proposes it again.
        if self
            .raw
            .propose(Vec::new(), async_rows::entry(vec![op]))
            .is_ok()
            && let Some(term) = &mut self.early.term
        {
            (term.is_in_period, term.boundary) = (begins, self.raw.raft.raft_log.last_index());
            let (index, early) = (term.boundary, None);
            term.unapplied.push_back(Unapplied {
                index,
                is_transaction: true,
                early,
            });
            self.out.confirmed.set_async_term(None);
            self.renew_lease();
        }
    }

    pub(super) fn tick_async(&mut self) {
        let committed = self.committed();
        let Some(term) = &mut self.early.term else {
            return;
        };
        if self.early.uncommitted.last().is_none() || term.waiting.0 != committed {
            term.waiting = (committed, self.ticks);
        }
        if self.ticks - term.waiting.1 > STALL_TICKS {
            // The quorum may need a snapshot, which this member can provide only after a rewind.
            tracing::warn!(
                zone = &*self.out.zone,
                "no quorum stores the zone's changes; stepping down as leader"
            );
            return self.resign();
        }
        let is_wanted = term.wanted.strong_count() > 0;
        self.set_period(is_wanted && self.due_leader().is_none());
        if self.early.is_in_period() && self.ticks.is_multiple_of(RENEW_TICKS) {
            self.renew_lease();
        }
        if self.note_acknowledged() {
            self.write(false, Vec::new());
        }
    }

    /// Notes in the log head the highest revision that an early entry can get. The head is stored with
    /// the entries, and thus before they are acknowledged. Returns whether the revision has fallen,
    /// which it does when a guard has failed.
    pub(super) fn note_acknowledged(&mut self) -> bool {
        let Some(term) = &mut self.early.term else {
            return false;
        };
        while term
            .unapplied
            .pop_front_if(|it| it.index <= self.applied)
            .is_some()
        {}
        let pending = term
            .unapplied
            .iter()
            .filter(|it| it.is_transaction && it.index <= term.last_early);
        let now = Acknowledged {
            term: term.number,
            index: term.last_early,
            revision: self.revision + pending.count() as u64,
        };
        let before = self.raw.mut_store().head.acknowledged.replace(now);
        before.is_some_and(|it| it.revision > now.revision)
    }

    /// Returns whether this member's log still has every entry that it acknowledged early in `term`.
    pub(crate) fn has_kept(&self, term: u64) -> bool {
        self.raw.store().head.acknowledged.is_none_or(|it| {
            it.term != term
                || it.revision <= self.revision
                || self.raw.raft.raft_log.match_term(it.index, term)
        })
    }

    /// Returns the last entry that was sent to the state machine, whether or not it is committed.
    pub(crate) fn last_sent(&self) -> u64 {
        self.early
            .uncommitted
            .last()
            .unwrap_or(0)
            .max(self.handed())
    }

    /// Sends the state machine the entries that need not wait for a quorum.
    pub(super) fn apply_early(&mut self) {
        let Some(term) = &self.early.term else { return };
        if term.is_in_period && self.applied >= term.boundary {
            self.out.confirmed.set_async_term(Some(term.number));
        }
        if self.catching_up.is_some()
            || self.raw.store().bytes() > EARLY_LOG_FACTOR * self.tuning.kept_bytes
        {
            return;
        }
        let first = self.last_sent() + 1;
        let last = self
            .raw
            .raft
            .raft_log
            .persisted
            .min(self.handed() + EARLY_ENTRIES_MAX);
        let next = term
            .unapplied
            .range(term.unapplied.partition_point(|it| it.index < first)..);
        let commands = (first..=last)
            .zip(next)
            .map_while(|(index, it)| it.early.clone().filter(|_| it.index == index));
        let commands = Vec::from_iter(commands);
        let work = (first..)
            .zip(commands)
            .map(|(index, command)| (index, Some(command), self.proposal_of(index)));
        let work = Vec::from_iter(work);
        if let Some((last, ..)) = work.last() {
            self.early.uncommitted.extend_to(*last);
            self.send_to_state(Task::Apply(work));
        }
    }

    /// Undoes the early entries of a term that has ended. They stay in the log, and may yet commit.
    pub(super) fn end_async_term(&mut self) {
        let sent = self.last_sent();
        let Some(term) = &mut self.early.term else {
            return;
        };
        term.last_early = term.last_early.min(sent);
        if self.note_acknowledged() {
            self.write(false, Vec::new());
        }
        self.early.term = None;
        self.out.confirmed.set_async_term(None);
        if sent > self.handed() {
            tracing::warn!(
                zone = &*self.out.zone,
                revision = self.revision,
                "this node stopped leading before a quorum had all acknowledged changes; \
                 `nexus zones status` reports any that are lost"
            );
            self.early.uncommitted.abandon();
            (self.early.is_rewinding, self.applied) = (true, 0);
            self.revisions.clear();
            let log = self.raw.store();
            self.send_to_state(Task::Rewind(
                log.head.compacted_index,
                log.commands_until(self.handed()),
            ));
        }
    }

    pub(crate) fn rewound(&mut self) {
        (self.early.is_rewinding, self.is_syncing) = (false, false);
    }
}
