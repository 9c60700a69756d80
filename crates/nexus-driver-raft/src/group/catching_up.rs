//! A node that needs entries which are gone from the log fetches the leader's state instead.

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
        /// Entries that are applied after the blobs were fetched could take one away that the snapshot needs.
        handed: u64,
    },
    /// Raft has taken it; the log has yet to store that.
    Switching(SnapshotHead),
}

impl Group {
    /// Meanwhile Raft may not stand for election: it would look for entries that are gone, and panic.
    pub(super) fn is_switching(&self) -> bool {
        matches!(self.catching_up, Some(CatchingUp::Switching(_)))
    }

    pub(super) fn take_offer(&mut self, offer: Message) {
        let (about, raft) = (offer.get_snapshot().get_metadata(), &self.raw.raft);
        if about.index <= raft.raft_log.committed
            || raft.raft_log.match_term(about.index, about.term)
        {
            // Raft only answers that it needs none.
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
        self.tell_state(Task::Fetch(self.sources(&from)));
        self.offers += 1;
    }

    /// The leader first. If that is a witness, each of the others in turn.
    fn sources(&self, leader: &Member) -> Vec<Member> {
        let cluster = self.cluster();
        let others = cluster
            .keepers()
            .filter(|member| ![self.id(), leader.id].contains(&member.id));
        let mut sources: Vec<_> = others.cloned().collect();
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
            .inspect_err(|error| tracing::warn!(?error, "no snapshot yet"))
            .ok();
        // What it has committed and not handed on yet would be applied in between, too.
        let is_untouched = handed == self.raw.raft.raft_log.committed;
        if let Some(head) = head.filter(|_| is_untouched)
            && let (Some(position), Some(membership)) = (&head.position, &head.membership)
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
        self.tell_state(Task::DiscardFetched);
    }

    /// Makes the head say that the snapshot is the state.
    pub(super) fn adopt_fetched(&mut self) {
        let Some(CatchingUp::Switching(fetched)) = &self.catching_up else {
            unreachable!("Raft is given no other snapshots than those that were fetched");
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

    /// That head is durable.
    pub(super) fn switch(&mut self, index: u64) {
        tracing::info!(zone = &*self.out.zone, index, "a snapshot is installed");
        self.catching_up = None;
        self.raw.advance_apply_to(index);
        self.tell_state(Task::Switch(index));
    }

    /// The state as of the entries that its task was given so far.
    pub(crate) fn snapshot(&mut self, reply: oneshot::Sender<Result<SnapshotParts>>) {
        if let Err(error) = self.rows() {
            return drop(reply.send(Err(error)));
        }
        let membership = self.members().clone();
        let is_settled = self.catching_up.is_none() && membership.index.max(1) <= self.handed();
        match self.raw.raft.raft_log.term(self.handed()) {
            Ok(term) if is_settled => self.tell_state(Task::Snapshot {
                term,
                membership,
                reply,
            }),
            _ => drop(reply.send(Err(Error::unavailable(
                "this node is catching up itself; ask again",
            )))),
        }
    }

    /// Raft sends nothing more to a node that it has offered a snapshot, until it is told what became of that.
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

    /// Whether it leads a node that answers, and lacks entries that could go.
    pub(super) fn has_laggard(&self) -> bool {
        let mut followers = self.raw.raft.prs().iter();
        self.serves()
            && followers.any(|(id, progress)| {
                progress.state != ProgressState::Replicate && self.answers(*id)
            })
    }
}
