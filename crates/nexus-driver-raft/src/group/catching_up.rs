//! Snapshot installation. A member that needs entries which the leader has compacted fetches a
//! snapshot of the state instead.

use nexus_kernel::{Error, Result};
use raft::eraftpb::Message;
use raft::{ProgressState, SnapshotStatus};
use tokio::sync::oneshot;

use super::{ELECTION_TICKS, Group, Task, logger};
use crate::network::SnapshotParts;
use crate::wire::{self, Member, SnapshotHead, shown};

pub(super) enum CatchingUp {
    Fetching {
        offer: Box<Message>,
        /// The last entry sent to the state machine when the fetch began. An entry applied after
        /// the fetch could delete a blob that the snapshot needs.
        handed: u64,
    },
    /// Raft has accepted the snapshot, but the log task has not yet persisted that fact.
    Switching(SnapshotHead),
}

impl Group {
    /// Returns whether a snapshot is being installed. Raft must not start an election meanwhile,
    /// because it would look for compacted entries and panic.
    pub(super) fn is_switching(&self) -> bool {
        matches!(self.catching_up, Some(CatchingUp::Switching(_)))
    }

    pub(super) fn take_offer(&mut self, offer: Message) {
        let (about, raft) = (offer.get_snapshot().get_metadata(), &self.raw.raft);
        if about.index <= raft.raft_log.committed
            || raft.raft_log.match_term(about.index, about.term)
        {
            // Raft will simply respond that it needs no snapshot.
            return logger::ignored(self.raw.step(offer));
        }
        let from = self.member(offer.from).filter(|_| offer.term >= raft.term);
        let (None, Some(from)) = (&self.catching_up, from.cloned()) else {
            return;
        };
        let (empty, handed) = (offer.get_snapshot().data.clone(), self.handed());
        let offer = Box::new(offer);
        self.catching_up = Some(CatchingUp::Fetching { offer, handed });
        if !empty.is_empty() {
            return self.fetched(wire::decode("a snapshot", empty));
        }
        tracing::info!(
            zone = &*self.out.zone,
            leader = shown(from.id),
            "fetching a snapshot"
        );
        self.send_to_state(Task::Fetch(self.sources(&from)));
        self.offers += 1;
    }

    /// Returns the members to fetch from, with the leader first. If the leader is a witness,
    /// successive fetches start with each of the other members in turn.
    fn sources(&self, leader: &Member) -> Vec<Member> {
        let cluster = self.cluster();
        let mut sources = self
            .out
            .placement
            .lock()
            .sources(&self.out.zone, &cluster, self.id());
        sources.retain(|member| member.id != leader.id);
        let has_nothing = cluster
            .get(leader.id)
            .is_some_and(|leader| leader.is_witness);
        match self.offers.checked_rem(sources.len()) {
            Some(turn) if has_nothing => sources.rotate_left(turn),
            _ => sources.insert(0, leader.clone()),
        }
        sources
    }

    pub(crate) fn fetched(&mut self, head: Result<SnapshotHead>) {
        let Some(CatchingUp::Fetching { mut offer, handed }) = self.catching_up.take() else {
            return;
        };
        let head = head
            .inspect_err(|error| tracing::warn!(?error, "could not fetch a snapshot; will retry"))
            .ok();
        // Entries that are committed but not yet sent to the state machine would also be applied
        // before the switch.
        let is_untouched = handed == self.raw.raft.raft_log.committed;
        if let Some(head) = head.filter(|_| is_untouched)
            && let (Some(position), Some(membership)) = (&head.position, &head.membership)
            && self.raw.store().head.accepts(membership)
        {
            let about = offer.mut_snapshot().mut_metadata();
            (about.index, about.term) = (position.index, head.term);
            about.set_conf_state(membership.conf_state());
            logger::ignored(self.raw.step(*offer));
            if self.raw.snap().is_some() {
                self.catching_up = Some(CatchingUp::Switching(head));
                return;
            }
        }
        self.send_to_state(Task::DiscardFetched);
    }

    /// Updates the log head so that the fetched snapshot becomes the current state.
    pub(super) fn adopt_fetched(&mut self) {
        let Some(CatchingUp::Switching(fetched)) = &self.catching_up else {
            unreachable!("Raft is only given snapshots that were fetched");
        };
        let log = self.raw.mut_store();
        let position = fetched.position.clone().unwrap_or_default();
        log.clear(position.index, fetched.term);
        log.head.revision = position.revision;
        log.head.membership.clone_from(&fetched.membership);
        log.head.generation += 1;
        log.head.began_empty = fetched.began_empty;
        self.out.members.send_replace(self.members().clone());
    }

    /// Switches the state machine to the snapshot, once the updated log head is durable.
    pub(super) fn switch(&mut self, index: u64) {
        tracing::info!(zone = &*self.out.zone, index, "installed a snapshot");
        self.catching_up = None;
        self.raw.advance_apply_to(index);
        self.send_to_state(Task::Switch(index));
    }

    /// Requests a snapshot that covers the entries sent to the state machine task so far.
    pub(crate) fn snapshot(&mut self, reply: oneshot::Sender<Result<SnapshotParts>>) {
        if let Err(error) = self.rows() {
            return drop(reply.send(Err(error)));
        }
        let membership = self.members().clone();
        let is_settled = self.catching_up.is_none() && membership.index.max(1) <= self.handed();
        match self.raw.raft.raft_log.term(self.last_sent()) {
            Ok(term) if is_settled => self.send_to_state(Task::Snapshot {
                term,
                membership,
                reply,
            }),
            _ => drop(reply.send(Err(Error::unavailable(
                "this node is still catching up and cannot provide a snapshot; retry later",
            )))),
        }
    }

    /// Periodically reports pending snapshots as failed. Raft sends nothing more to a member that
    /// it has offered a snapshot until the outcome is reported.
    pub(super) fn offer_snapshots_again(&mut self) {
        if !self.ticks.is_multiple_of(ELECTION_TICKS as u64) {
            return;
        }
        let waiting = self
            .raw
            .raft
            .prs()
            .iter()
            .filter(|(_, progress)| progress.state == ProgressState::Snapshot);
        for id in waiting.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.raw.report_snapshot(id, SnapshotStatus::Failure);
        }
    }

    /// Returns whether this leader has a reachable follower that still needs entries which could be
    /// compacted.
    pub(super) fn has_laggard(&self) -> bool {
        let mut followers = self.raw.raft.prs().iter();
        self.serves()
            && followers.any(|(id, progress)| {
                progress.state != ProgressState::Replicate && self.answers(*id)
            })
    }
}
