//! Recognises a site's member that was started from an old copy of its data. Such a member has
//! forgotten votes and entries, so its vote could elect a leader that lacks committed changes.
//!
//! A member counts the log writes that store votes and entries, and each of its starts is an
//! *incarnation*. Every message lists the latest known incarnations of all members. One that began
//! below a count that an earlier one had reported was restored.

use nexus_kernel::Result;
use raft::eraftpb::{Message, MessageType};

use super::{ELECTION_TICKS, Group};
use crate::error::rolled_back;
use crate::wire::{Head, Incarnation};

pub(super) struct Incarnations {
    /// This member's incarnation, with the count that is durable.
    pub(super) own: Incarnation,
    /// Whether the log head knows more about other members than its stored form does.
    pub(super) has_news: bool,
}

impl Incarnations {
    /// Begins an incarnation. Returns `None` unless the group spans sites.
    pub(super) fn begin(head: &mut Head, seed: u64) -> Result<Option<Self>> {
        if head.members().members.iter().all(|it| it.site == 0) {
            return Ok(None);
        }
        let own = head.incarnation_of(head.id);
        if own.is_restored() {
            return Err(rolled_back());
        }
        (own.id, own.began_at) = (seed | 1, own.reached);
        Ok(Some(Self {
            own: *own,
            has_news: false,
        }))
    }
}

impl Incarnation {
    fn is_restored(&self) -> bool {
        self.reached == u64::MAX
    }

    /// The mark supersedes every other incarnation, so it spreads to all members.
    fn mark_restored(&mut self) {
        (self.id, self.began_at, self.reached) = (0, 0, u64::MAX);
    }

    /// Returns whether this incarnation began without a write that another one has made.
    fn lacks_writes_of(&self, other: &Self) -> bool {
        self.id != other.id && self.began_at < other.reached
    }

    fn merge(&mut self, other: &Self) {
        if self.lacks_writes_of(other) && other.lacks_writes_of(self) {
            self.mark_restored();
        } else if other.reached > self.reached {
            *self = *other;
        }
    }
}

impl Head {
    fn incarnation_of(&mut self, member: u64) -> &mut Incarnation {
        let all = &mut self.incarnations;
        let place = all
            .iter()
            .position(|it| it.member == member)
            .unwrap_or_else(|| {
                all.push(Incarnation {
                    member,
                    ..Incarnation::default()
                });
                all.len() - 1
            });
        &mut all[place]
    }
}

impl Group {
    /// Counts the next log write, and returns the count that it makes durable.
    pub(super) fn count_write(&mut self) -> Option<u64> {
        let id = self.incarnations.as_ref()?.own.member;
        let own = self.raw.mut_store().head.incarnation_of(id);
        own.reached = own.reached.saturating_add(1);
        Some(own.reached)
    }

    pub(super) fn known_incarnations(&self) -> Vec<Incarnation> {
        let others = self
            .raw
            .store()
            .head
            .incarnations
            .iter()
            .filter(|it| it.member != self.id());
        others
            .copied()
            .chain(self.incarnations.as_ref().map(|it| it.own))
            .collect()
    }

    /// Learns what the sender of a message knows, and returns whether Raft may see the message.
    pub(super) fn compare_incarnations(&mut self, from: u64, theirs: &[Incarnation]) -> bool {
        let Some(state) = &mut self.incarnations else {
            return true;
        };
        let (head, own, mut is_outdated) = (&mut self.raw.mut_store().head, state.own, false);
        for heard in theirs.iter().filter(|it| it.member != own.member) {
            if head.members().get(heard.member).is_some() {
                let known = head.incarnation_of(heard.member);
                let before = *known;
                known.merge(heard);
                state.has_news |= *known != before;
                is_outdated |= heard.member == from && heard.lacks_writes_of(known);
            }
        }
        if theirs
            .iter()
            .any(|it| it.member == own.member && own.lacks_writes_of(it))
        {
            self.stop_as_restored();
        }
        if self.is_restored() {
            return false;
        }
        // The message may only be late. Its sender can tell from the list in this notice.
        if let Some(sender) = self.member(from).filter(|_| is_outdated) {
            let notice = Message {
                msg_type: MessageType::MsgUnreachable,
                from: own.member,
                to: from,
                ..Message::default()
            };
            self.out.network.send(sender, self.envelope(notice));
        }
        !is_outdated
    }

    /// Stores what was learnt since the last log write, and forgets the members that have left.
    pub(super) fn store_incarnations(&mut self) {
        if self.incarnations.as_ref().is_some_and(|it| it.has_news)
            && self.ticks.is_multiple_of(ELECTION_TICKS as u64)
        {
            let removed = self.members().removed.clone();
            let head = &mut self.raw.mut_store().head;
            head.incarnations.retain(|it| !removed.contains(&it.member));
            self.write(false, Vec::new());
        }
    }

    fn is_restored(&self) -> bool {
        let head = &self.raw.store().head;
        head.incarnations
            .iter()
            .any(|it| it.member == head.id && it.is_restored())
    }

    pub(super) fn stop_as_restored(&mut self) {
        if !self.is_restored() {
            let head = &mut self.raw.mut_store().head;
            head.incarnation_of(head.id).mark_restored();
            self.write(false, Vec::new());
        }
    }

    /// Stops a restored member once it would still know that after a restart.
    pub(super) fn check_not_restored(&self) -> Result<()> {
        match self.is_restored() && self.written == self.writes {
            true => Err(rolled_back()),
            false => Ok(()),
        }
    }

    /// Returns whether this is a site's member that lacks an entry which it has acknowledged.
    pub(super) fn was_rolled_back(&self, acknowledged: u64) -> bool {
        self.incarnations.is_some() && acknowledged > self.raw.raft.raft_log.last_index()
    }

    /// Returns whether the leader has replaced an entry that is committed here, which Raft would not
    /// notice. A restored member and others that knew no better can elect such a leader.
    pub(super) fn contradicts_committed(&self, append: &Message) -> bool {
        let raft = &self.raw.raft;
        let entries = append.entries.iter().map(|it| (it.index, it.term));
        self.incarnations.is_some()
            && append.term >= raft.term
            && raft.raft_log.term(self.committed()).is_ok_and(|latest| {
                entries
                    .chain([(append.index, append.log_term)])
                    .any(|(index, term)| index <= self.committed() && term > latest)
            })
    }
}
