//! Raft for one zone on one node. Nothing here waits: what takes time is handed to the log's task or to the state's, which say when
//! it is done. So a slow disk delays no heartbeat.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Error, Metastore, MetastoreSnapshot, Result};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{Config, RawNode, StateRole};
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::config::{ELECTION_TICKS, HEARTBEAT_TICKS, LOG_BYTES_MAX, STALL_TICKS, Tuning};
use crate::error::unreadable;
use crate::log::Write;
use crate::network::{Letter, Network, SnapshotParts};
use crate::state::View;
use crate::wire::{Head, Member, Membership, shown};

mod alignment;
mod catching_up;
mod checks;
mod entries;
mod following;
mod leading;
mod logger;
mod members;
mod reads;
mod ready;

pub(crate) use alignment::Goal;
use catching_up::CatchingUp;
use entries::Entries;
pub(crate) use following::Root;
use leading::Leading;
pub(crate) use leading::{Proposal, Term};
pub(crate) use reads::{Confirmed, Proof};

/// Who leads, as far as a node knows.
#[derive(Clone, Default)]
pub(crate) enum Role {
    #[default]
    Nobody,
    /// This node, whose state has all that was committed before its term.
    Leads(Term),
    Follows(Member),
}

/// What the state's task is to do, in this order.
pub(crate) enum Task {
    /// Entries by their index; without a command, they are Raft's own.
    Apply(Vec<(u64, Option<Bytes>, Option<Proposal>)>),
    Sync,
    Snapshot {
        term: u64,
        membership: Membership,
        reply: oneshot::Sender<Result<SnapshotParts>>,
    },
    Fetch(Vec<Member>),
    DiscardFetched,
    View(oneshot::Sender<Arc<View>>),
    Switch(u64),
}

/// What a group works with.
pub(crate) struct Outlets {
    pub(crate) zone: Arc<str>,
    /// None of the root zone itself.
    pub(crate) root: Option<Root>,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) log: mpsc::UnboundedSender<Write>,
    pub(crate) state: mpsc::UnboundedSender<Task>,
    pub(crate) role: watch::Sender<Role>,
    /// Rung when it comes to lead. A watch wakes those who wait in an order of chance, and no run could be replayed.
    pub(crate) has_won: Arc<Notify>,
    pub(crate) members: watch::Sender<Membership>,
    pub(crate) confirmed: Confirmed,
}

pub(crate) struct Group {
    raw: RawNode<Entries>,
    out: Outlets,
    tuning: Tuning,
    ticks: u64,
    /// The tick at which each node last said something.
    heard: BTreeMap<u64, u64>,
    /// The tick, term and place of the last entries that each was sent.
    appended: BTreeMap<u64, [u64; 3]>,
    /// Those who have said that they would rather not lead.
    declining: BTreeSet<u64>,
    is_drained: bool,
    /// A witness lets no entry after this one go: it may have the only second copy.
    kept_by_all: u64,
    /// Members that it has heard from before the log told it of them.
    unlisted: BTreeMap<u64, Member>,
    /// How many writes the log was given, and how many of them are durable.
    writes: u64,
    written: u64,
    unwritten: VecDeque<ready::Unwritten>,
    /// The state has this entry, in these rows.
    applied: u64,
    rows: Arc<dyn Metastore>,
    is_syncing: bool,
    /// The last tick at which the log, and the state, had no work or finished some.
    moved: [u64; 2],
    leading: Option<Leading>,
    reads: reads::Reads,
    catching_up: Option<CatchingUp>,
    /// How many snapshots it has begun to fetch.
    offers: usize,
    /// The rows as of the last `Check`, with its index and the tick at which it was applied.
    checked: Option<(u64, u64, Arc<dyn MetastoreSnapshot>)>,
    /// The tick at which a quarantined node stops.
    stops_at: Option<u64>,
    rest: following::Rest,
}

impl Group {
    /// `applied` is how far `rows` have come.
    pub(crate) fn new(
        (mut head, entries): (Head, Vec<Entry>),
        (applied, rows): (u64, Arc<dyn Metastore>),
        out: Outlets,
        tuning: Tuning,
    ) -> Result<Self> {
        if applied > head.compacted_index + entries.len() as u64 {
            return Err(unreadable("the end of the log"));
        }
        if head.is_quarantined {
            return Err(checks::quarantined());
        }
        // The commit index is stored only along with other things. Raft panics if it is behind what was applied.
        head.commit = head.commit.max(applied);
        let config = Config {
            id: head.id,
            applied,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            max_election_tick: 4 * ELECTION_TICKS,
            // Its followers refuse votes until they have ticked for a while, which those of other zones never do.
            check_quorum: out.root.is_none(),
            pre_vote: true,
            // A follower that reads is told with the answer to its question.
            skip_bcast_commit: true,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 64,
            ..Config::default()
        };
        let raw = RawNode::new(&config, Entries::new(head, entries), &logger::logger());
        let mut group = Self {
            raw: raw.map_err(|why| unreadable("the log").because(why))?,
            out,
            tuning,
            ticks: 0,
            heard: BTreeMap::new(),
            appended: BTreeMap::new(),
            declining: BTreeSet::new(),
            is_drained: false,
            kept_by_all: 0,
            unlisted: BTreeMap::new(),
            writes: 0,
            written: 0,
            unwritten: VecDeque::new(),
            applied,
            rows,
            is_syncing: false,
            moved: [0; 2],
            leading: None,
            reads: reads::Reads::default(),
            catching_up: None,
            offers: 0,
            checked: None,
            stops_at: None,
            rest: following::Rest::default(),
        };
        if group.out.root.is_none() && group.members().voters().eq([config.id]) {
            logger::ignored(group.raw.campaign());
        }
        Ok(group)
    }

    pub(crate) fn id(&self) -> u64 {
        self.raw.raft.id
    }

    pub(crate) fn members(&self) -> &Membership {
        self.raw.store().head.members()
    }

    pub(crate) fn is_witness(&self) -> bool {
        self.raw.store().head.is_witness
    }

    /// Whether it leads only where no other can, and then hands over.
    fn declines(&self) -> bool {
        self.out.root.is_none() && (self.is_witness() || self.is_drained)
    }

    /// # Errors
    ///
    /// `Unavailable` of a witness.
    pub(crate) fn rows(&self) -> Result<Arc<dyn Metastore>> {
        if self.is_witness() {
            return Err(Error::unavailable(
                "a witness has no files; ask another node",
            ));
        }
        Ok(Arc::clone(&self.rows))
    }

    /// A witness drops `reply`.
    pub(crate) fn view(&self, reply: oneshot::Sender<Arc<View>>) {
        if !self.is_witness() {
            self.tell_state(Task::View(reply));
        }
    }

    fn member(&self, id: u64) -> Option<&Member> {
        self.members().get(id).or_else(|| self.unlisted.get(&id))
    }

    /// The last entry that the state's task was given.
    fn handed(&self) -> u64 {
        self.raw.raft.raft_log.applied
    }

    fn tell_state(&self, task: Task) {
        // An error says that the task has failed, and with it the replica.
        let _ = self.out.state.send(task);
    }

    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
        self.resign_if_stalled();
        self.let_checked_go();
        self.rest.is_stirred = false;
        if self.is_switching() {
            return;
        }
        match self.out.root {
            None => self.tick_as_root(),
            Some(_) => self.tick_after_root(),
        }
        if self.raw.raft.state == StateRole::Leader {
            self.promote();
            self.offer_snapshots_again();
        }
        self.ask_for_compaction();
    }

    fn tick_as_root(&mut self) {
        // Raft would draw it from the system, and no run could be replayed.
        let draw = blake3::hash(
            &[self.tuning.seed, self.id(), self.raw.raft.term]
                .map(u64::to_le_bytes)
                .concat(),
        );
        let least = if self.declines() { 3 } else { 1 } * ELECTION_TICKS;
        let timeout = least + usize::from(draw.as_bytes()[0]) % ELECTION_TICKS;
        self.raw.raft.set_randomized_election_timeout(timeout);
        self.raw.tick();
        self.see_off();
        if self.declines() && self.serves() {
            // An error says that no other can lead yet.
            drop(self.hand_over(None));
        }
    }

    /// Heartbeats go on whatever the disk does, so no other node would notice.
    fn resign_if_stalled(&mut self) {
        let is_idle = [self.written == self.writes, self.applied >= self.handed()];
        for (moved, _) in self
            .moved
            .iter_mut()
            .zip(is_idle)
            .filter(|(_, is_idle)| *is_idle)
        {
            *moved = self.ticks;
        }
        if self.raw.raft.state == StateRole::Leader
            && !self.is_fit()
            && self.members().voters().count() > 1
        {
            tracing::warn!("the disk of this node stands still, so another is to lead");
            self.resign();
        }
    }

    fn resign(&mut self) {
        let raft = &mut self.raw.raft;
        raft.become_follower(raft.term, raft::INVALID_ID);
    }

    /// Whether it could serve if it were elected. It votes all the same.
    fn is_fit(&self) -> bool {
        self.catching_up.is_none()
            && self
                .moved
                .iter()
                .all(|moved| self.ticks - moved < STALL_TICKS)
    }

    /// # Errors
    ///
    /// `PermissionDenied` for a sender that was removed, who is to be told.
    pub(crate) fn receive(&mut self, letter: Letter, address: String) -> Result<()> {
        let message = letter.message;
        if self.members().removed.contains(&message.from) {
            return Err(Error::denied(
                "this node was removed from its cluster; empty its data folder before it joins again",
            )
            .with("node", shown(message.from)));
        }
        if message.to != self.id() {
            return Ok(());
        }
        let id = message.from;
        self.heard.insert(id, self.ticks);
        self.kept_by_all = self.kept_by_all.max(letter.kept_by_all);
        if letter.declines {
            self.declining.insert(id);
        } else {
            self.declining.remove(&id);
        }
        if self.member(id).is_none() {
            self.unlisted.insert(
                id,
                Member {
                    id,
                    address,
                    ..Member::default()
                },
            );
        }
        match message.get_msg_type() {
            MessageType::MsgSnapshot => self.take_offer(message),
            MessageType::MsgAppend if self.raw.store().bytes() > LOG_BYTES_MAX => {}
            MessageType::MsgTimeoutNow if !self.is_fit() || self.declines() => {}
            MessageType::MsgHup => self.stand(),
            MessageType::MsgReadIndex => self.take_question(message),
            MessageType::MsgReadIndexResp if message.reject => self.take_refusal(&message),
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote
                if self.may_have_promised(&message) => {}
            _ => logger::ignored(self.raw.step(message)),
        }
        self.rest.has_heard_leader |= id == self.raw.raft.leader_id;
        Ok(())
    }

    /// Whether it was started so lately that a leader may still count on its having refused this vote.
    fn may_have_promised(&self, asked: &Message) -> bool {
        self.out.root.is_none()
            && self.ticks < ELECTION_TICKS as u64
            && asked.context != raft::CAMPAIGN_TRANSFER
    }

    /// The state has come so far.
    pub(crate) fn applied(&mut self, index: u64, rows: Arc<dyn Metastore>) {
        (self.applied, self.rows) = (index, rows);
        self.moved[1] = self.ticks;
        self.pass_reached();
    }

    fn ask_for_compaction(&mut self) {
        let (log, kept) = (self.raw.store(), self.tuning.kept_bytes);
        let is_long = log.bytes() > kept + kept / 4
            && self.dispensable(self.applied) > log.head.compacted_index;
        // Else one that fetches a snapshot for long would need the next when it is done.
        let is_awaited = log.bytes() < 4 * kept && self.has_laggard();
        if is_long && !is_awaited && !self.is_syncing {
            self.is_syncing = true;
            self.tell_state(Task::Sync);
        }
    }

    /// The last entry that may go, when the state has this one.
    fn dispensable(&self, index: u64) -> u64 {
        match self.is_witness() {
            true => index.min(self.kept_by_all),
            false => index,
        }
    }

    /// The state is durable up to this entry.
    pub(crate) fn synced(&mut self, index: u64, revision: u64) {
        self.raw.mut_store().head.revision = revision;
        self.is_syncing = false;
        let (index, kept) = (self.dispensable(index), self.tuning.kept_bytes);
        self.raw.mut_store().compact(index, kept);
        self.write(false, Vec::new());
    }

    /// Has the log store the head as it is now, with these entries.
    fn write(&mut self, clears: bool, entries: Vec<Entry>) {
        self.writes += 1;
        let head = self.raw.store().head.clone();
        // An error says that the task has failed, and with it the replica.
        let _ = self.out.log.send(Write {
            head,
            clears,
            entries,
        });
    }
}
