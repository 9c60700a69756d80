//! The Raft loop for one zone on one member. The loop never blocks on I/O: it hands slow work to
//! the log task or the state machine task, which report when they are done. A slow disk therefore
//! delays no heartbeat.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Error, Metastore, MetastoreSnapshot, Result};
use raft::eraftpb::{Entry, Message, MessageType};
use raft::{Config, RawNode, StateRole};
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::config::{ELECTION_TICKS, HEARTBEAT_TICKS, LOG_BYTES_MAX, STALL_TICKS, Tuning};
use crate::error::{removed, unreadable};
use crate::log::Write;
use crate::network::{Envelope, Network, SnapshotParts};
use crate::placement::SharedPlacement;
use crate::state::{Uncommitted, View};
use crate::wire::{Head, Member, Membership};

mod alignment;
mod catching_up;
mod checks;
mod compaction;
mod early;
mod entries;
mod eviction;
mod health;
mod incarnations;
mod keys;
mod lag;
mod leading;
mod logger;
mod members;
mod moving;
mod non_root;
mod outbox;
mod placed;
mod placing;
mod reads;
mod ready;

pub(crate) use alignment::TargetMembership;
use catching_up::CatchingUp;
use entries::Entries;
pub use health::Health;
pub use lag::CopyLag;
use leading::Leading;
pub(crate) use leading::{Proposal, Term};
pub(crate) use non_root::Root;
pub(crate) use reads::{Confirmed, Proof};

/// This member's view of which member is the leader.
#[derive(Clone, Default)]
pub(crate) enum Role {
    #[default]
    Nobody,
    /// This member is the leader, and has applied everything that was committed before its term.
    Leads(Term),
    Follows(Member),
}

/// A job for the state machine task, which runs jobs in the order in which they are sent.
pub(crate) enum Task {
    /// Applies entries, each given with its index. An entry without a command is internal to Raft.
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
    /// Undoes the uncommitted entries. It has the compacted index and the committed commands after it.
    Rewind(u64, Vec<Option<Bytes>>),
}

/// The channels and shared handles through which a group communicates.
pub(crate) struct GroupChannels {
    pub(crate) zone: Arc<str>,
    /// The state of the root zone's group. `None` in the root zone itself.
    pub(crate) root: Option<Root>,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) log: mpsc::UnboundedSender<Write>,
    pub(crate) state: mpsc::UnboundedSender<Task>,
    pub(crate) role: watch::Sender<Role>,
    /// Notified when this member becomes the leader. A watch channel would wake its waiters in
    /// random order, and simulations could not be replayed.
    pub(crate) has_won: Arc<Notify>,
    pub(crate) members: watch::Sender<Membership>,
    pub(crate) confirmed: Confirmed,
    pub(crate) uncommitted: Arc<Uncommitted>,
    pub(crate) placement: SharedPlacement,
    pub(crate) health: watch::Sender<Health>,
}

pub(crate) struct Group {
    raw: RawNode<Entries>,
    out: GroupChannels,
    tuning: Tuning,
    ticks: u64,
    /// The tick at which each member was last heard from.
    heard: BTreeMap<u64, u64>,
    /// The tick, term and index of the last append that was sent to each member.
    appended: BTreeMap<u64, [u64; 3]>,
    /// The members that have reported that they prefer not to lead.
    declining: BTreeSet<u64>,
    is_drained: bool,
    /// The voter that this member neither counts nor hears while it removes it without a quorum.
    evicted: Option<u64>,
    /// An error with which the Raft loop is to end.
    pub(crate) failure: Option<Error>,
    /// The last entry that every data member has. A witness compacts no later entry, because it may
    /// hold the only second copy.
    kept_by_all: u64,
    /// Members that have sent messages but are not yet in the local membership.
    unlisted: BTreeMap<u64, Member>,
    /// How many writes were sent to the log task, and how many of them are durable.
    writes: u64,
    written: u64,
    /// The write that stores the current membership.
    members_write: u64,
    unwritten: VecDeque<ready::Unwritten>,
    /// The index of the last applied entry, the revision after it, and the metastore that has it.
    applied: u64,
    revision: u64,
    rows: Arc<dyn Metastore>,
    is_syncing: bool,
    /// The last tick at which the log task and the state machine task, respectively, were idle or
    /// made progress.
    moved: [u64; 2],
    leading: Option<Leading>,
    /// The time at which the loop must run again, to propose or send what is being batched.
    pub(crate) gathers_until: Option<tokio::time::Instant>,
    reads: reads::Reads,
    catching_up: Option<CatchingUp>,
    /// How many snapshot fetches this member has started.
    offers: usize,
    /// The index of the last `Check` entry, the tick at which it was applied, and a snapshot of the
    /// rows at that entry.
    checked: Option<(u64, u64, Arc<dyn MetastoreSnapshot>)>,
    /// The tick at which a quarantined, restored or diverged member stops.
    stops_at: Option<u64>,
    rest: non_root::IdleState,
    election: placed::Election,
    early: early::Early,
    outbox: outbox::Outbox,
    incarnations: Option<incarnations::Incarnations>,
    revisions: VecDeque<lag::Sample>,
    /// Makes the Raft loop stand still for this long, as in a paused process.
    #[cfg(test)]
    pub(crate) pause: Option<std::time::Duration>,
}

impl Group {
    /// Creates the group. `applied` is the index of the last entry that was applied to `rows`.
    pub(crate) fn new(
        (mut head, entries): (Head, Vec<Entry>),
        (applied, rows): (u64, Arc<dyn Metastore>),
        out: GroupChannels,
        tuning: Tuning,
    ) -> Result<Self> {
        if applied > head.compacted_index + entries.len() as u64 {
            return Err(unreadable("the end of the log"));
        }
        checks::check_may_run(&head)?;
        // The commit index is persisted only with other writes, so it may be stale. Raft panics if
        // it is lower than the applied index.
        head.commit = head.commit.max(applied);
        let config = Config {
            id: head.id,
            applied,
            election_tick: tuning.election_ticks,
            heartbeat_tick: HEARTBEAT_TICKS,
            max_election_tick: 4 * tuning.election_ticks,
            // With `check_quorum`, followers refuse to vote until they have ticked for a while, and
            // the followers of non-root zones never tick.
            check_quorum: out.root.is_none(),
            pre_vote: true,
            // A follower that serves reads learns the commit index from the read-index response.
            skip_bcast_commit: true,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 64,
            ..Config::default()
        };
        let incarnations = incarnations::Incarnations::begin(&mut head, &tuning);
        let raw = RawNode::new(&config, Entries::new(head, entries), &logger::logger());
        let mut group = Self {
            raw: raw.map_err(|why| unreadable("the log").because(why))?,
            early: early::Early::new(Arc::clone(&out.uncommitted)),
            revisions: VecDeque::new(),
            outbox: outbox::Outbox::default(),
            incarnations,
            out,
            tuning,
            ticks: 0,
            heard: BTreeMap::new(),
            appended: BTreeMap::new(),
            declining: BTreeSet::new(),
            is_drained: false,
            evicted: None,
            failure: None,
            members_write: 0,
            revision: 0,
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
            gathers_until: None,
            reads: reads::Reads::default(),
            catching_up: None,
            offers: 0,
            checked: None,
            stops_at: None,
            rest: non_root::IdleState::default(),
            election: placed::Election::default(),
            #[cfg(test)]
            pause: None,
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

    /// Returns whether this member leads only when no other can, and then transfers leadership as
    /// soon as possible.
    fn declines(&self) -> bool {
        let is_damaged =
            || !self.members().is_placed() && !self.out.placement.lock().damaged.is_empty();
        self.out.root.is_none() && (self.is_witness() || self.is_drained || is_damaged())
    }

    /// # Errors
    ///
    /// `Unavailable` on a witness.
    pub(crate) fn rows(&self) -> Result<Arc<dyn Metastore>> {
        if self.is_witness() {
            return Err(Error::unavailable(
                "this node is a witness and stores no files; use another member of the \
                 cluster",
            ));
        }
        Ok(Arc::clone(&self.rows))
    }

    /// Requests a view of the local rows. A witness drops `reply`.
    pub(crate) fn view(&self, reply: oneshot::Sender<Arc<View>>) {
        if !self.is_witness() {
            self.send_to_state(Task::View(reply));
        }
    }

    fn member(&self, id: u64) -> Option<&Member> {
        self.members().get(id).or_else(|| self.unlisted.get(&id))
    }

    /// Returns the index of the last committed entry that was sent to the state machine task.
    fn handed(&self) -> u64 {
        self.raw.raft.raft_log.applied
    }

    fn send_to_state(&self, task: Task) {
        // Sending fails only if the task has failed, which stops the replica.
        let _ = self.out.state.send(task);
    }

    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
        self.resign_if_stalled();
        self.expire_checked();
        self.publish_health();
        self.rest.is_stirred = false;
        if self.is_switching() {
            return;
        }
        self.tick_async();
        self.store_incarnations();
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
        // Raft would take the timeout from the system's random source, and simulations could not be
        // replayed.
        let draw = blake3::hash(
            &[self.tuning.seed, self.id(), self.raw.raft.term]
                .map(u64::to_le_bytes)
                .concat(),
        );
        let ticks = self.tuning.election_ticks;
        let least = if self.declines() { 3 } else { 1 } * ticks;
        let timeout = least + usize::from(draw.as_bytes()[0]) % ticks;
        self.raw.raft.set_randomized_election_timeout(timeout);
        self.raw.tick();
        self.finish_eviction();
        self.finish_removal();
        if self.declines() && self.serves() {
            // An error means that no other member can lead yet.
            drop(self.hand_over(None));
        }
    }

    /// Steps down if the local disk has stalled. Heartbeats continue whatever the disk does, so no
    /// other member would notice.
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
            tracing::warn!("this node's disk has stalled; stepping down as leader");
            self.resign();
        }
    }

    fn resign(&mut self) {
        let raft = &mut self.raw.raft;
        raft.become_follower(raft.term, raft::INVALID_ID);
    }

    /// Returns whether this member could serve if it were elected. It votes either way.
    fn is_fit(&self) -> bool {
        self.catching_up.is_none() && !self.is_stalled()
    }

    fn is_stalled(&self) -> bool {
        self.moved
            .iter()
            .any(|moved| self.ticks - moved >= STALL_TICKS)
    }

    /// # Errors
    ///
    /// `PermissionDenied` if the sender was removed from the cluster. The error must be returned to
    /// the sender.
    pub(crate) fn receive(&mut self, envelope: Envelope, address: String) -> Result<()> {
        let is_from_leader = envelope.is_from_leader();
        let mut message = envelope.message;
        if self.members().removed.contains(&message.from) {
            return Err(removed(message.from));
        }
        if message.to != self.id()
            || self.evicted == Some(message.from)
            || envelope.recovered_at != self.members().recovered_at
            || !self.compare_incarnations(&message, &envelope.incarnations)
        {
            return Ok(());
        }
        if is_from_leader {
            // The head is stored with any entry that this member acknowledges.
            let head = &mut self.raw.mut_store().head;
            head.held_at = head.held_at.max(envelope.epoch);
        }
        let id = message.from;
        self.heard.insert(id, self.ticks);
        self.kept_by_all = self.kept_by_all.max(envelope.kept_by_all);
        if envelope.declines {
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
        self.note_for_election(&message);
        match message.get_msg_type() {
            MessageType::MsgSnapshot => self.take_offer(message),
            MessageType::MsgAppend if self.raw.store().bytes() > LOG_BYTES_MAX => {}
            MessageType::MsgTimeoutNow if !self.is_fit() || self.declines() => {}
            MessageType::MsgHeartbeat if self.has_erased(message.commit) => {
                message.commit = 0;
                logger::ignored(self.raw.step(message));
            }
            MessageType::MsgHup if message.log_term > 0 => self.campaign_for(&message),
            MessageType::MsgHup => self.campaign_if_safe(),
            MessageType::MsgReadIndex => self.handle_read_index(message),
            MessageType::MsgReadIndexResp if message.reject => {
                self.handle_read_index_rejection(&message);
            }
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote
                if self.may_have_promised(&message) || !self.may_vote() => {}
            _ => logger::ignored(self.raw.step(message)),
        }
        self.rest.has_heard_leader |= id == self.raw.raft.leader_id;
        Ok(())
    }

    /// Returns whether this member restarted so recently that a leader's lease may still rely on it
    /// refusing this vote.
    fn may_have_promised(&self, asked: &Message) -> bool {
        self.out.root.is_none()
            && self.ticks < ELECTION_TICKS as u64
            && asked.context != raft::CAMPAIGN_TRANSFER
    }

    /// Records that the state machine has applied the entries up to `index`.
    pub(crate) fn applied(&mut self, index: u64, revision: u64, rows: Arc<dyn Metastore>) {
        if self.early.is_rewinding {
            return;
        }
        (self.applied, self.revision, self.rows) = (index, revision, rows);
        self.sample_revision();
        self.moved[1] = self.ticks;
        self.pass_reached();
    }

    /// Sends the current head and `entries` to the log task to be persisted.
    fn write(&mut self, clears: bool, entries: Vec<Entry>) {
        self.writes += 1;
        if let Some(incarnations) = &mut self.incarnations {
            incarnations.has_news = false;
        }
        let head = self.raw.store().head.clone();
        // Sending fails only if the task has failed, which stops the replica.
        let _ = self.out.log.send(Write {
            head,
            clears,
            entries,
        });
    }
}
