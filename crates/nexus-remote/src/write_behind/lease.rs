//! Obtains subtree leases and inode numbers, and gives the leases up when they are recalled or idle.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use nexus_client::LeasedDirectory;
use nexus_fuse_engine::{Coverage, Name};
use nexus_kernel::{Result, Timestamp};
use nexus_types::{DirEntry, Ino, Record, Stat};
use parking_lot::MutexGuard;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::state::{Behind, INODES_MAX, State};
use super::streak::Streak;
use super::subtrees::Subtrees;
use crate::convert;
use crate::node_clock::NodeClock;

/// The leases are released after this time without a deferred change.
const IDLE: Duration = Duration::from_secs(2);
/// How long no lease is requested after a refusal or a recall.
const PAUSE: Duration = Duration::from_secs(5);
/// The timeout of the calls in this module. After it, changes go to the node one by one.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a reservation is used. The node keeps it for an hour.
const RESERVATION_USED_FOR: Duration = Duration::from_mins(10);
/// A new file that is open for this long is handed over, so that it becomes a version in time.
const DRAFT_AGE_MAX: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_millis(500);

/// The subtree leases of a volume, which begin one by one and end together.
#[derive(Default)]
pub(super) struct Lease {
    phase: Phase,
    pub(super) reservation: Option<Reservation>,
    paused_until: Option<Instant>,
    streak: Streak,
}

#[derive(Default)]
enum Phase {
    #[default]
    None,
    Held(Held),
    /// The local copy is gone, and the remaining changes are being sent.
    Ending,
}

struct Held {
    /// The first leased directory.
    top: Ino,
    clock: NodeClock,
    since: Instant,
    used: Instant,
    ended: Arc<Notify>,
}

/// The inode numbers that the node has reserved.
pub(super) struct Reservation {
    first: u64,
    unused: Range<u64>,
    since: Instant,
}

impl Reservation {
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// Returns the next number, if the reservation may still be used.
    pub(super) fn peek(&self) -> Option<Ino> {
        let is_usable = !self.unused.is_empty() && self.since.elapsed() < RESERVATION_USED_FOR;
        is_usable.then_some(Ino(self.unused.start))
    }

    pub(super) fn advance(&mut self) {
        self.unused.start += 1;
    }
}

impl Lease {
    /// Returns the node's time, as estimated here, while leases are held.
    pub(super) fn now(&self) -> Option<Timestamp> {
        let Phase::Held(Held { clock, .. }) = &self.phase else {
            return None;
        };
        Some(clock.now())
    }

    pub(super) fn note_use(&mut self) {
        if let Phase::Held(held) = &mut self.phase {
            held.used = Instant::now();
        }
    }

    pub(super) fn pause(&mut self) {
        self.paused_until = Some(Instant::now() + PAUSE);
    }

    fn may_request(&self) -> bool {
        let is_paused = self
            .paused_until
            .is_some_and(|until| until > Instant::now());
        !is_paused && !matches!(self.phase, Phase::Ending)
    }

    /// Returns the directory for which inode numbers must be reserved, if there are none.
    fn needs_reservation(&self) -> Option<Ino> {
        let has_number = self
            .reservation
            .as_ref()
            .and_then(Reservation::peek)
            .is_some();
        match &self.phase {
            Phase::Held(held) if !has_number => Some(held.top),
            _ => None,
        }
    }
}

impl State {
    /// Covers the directories of the local copy. A move of a directory above a new one is not
    /// recalled, and is left to the change feed, so that deferred changes wait for no lookup.
    pub(super) fn coverage(&self, name: Name<'_>) -> Option<Coverage> {
        let Phase::Held(held) = &self.lease.phase else {
            return None;
        };
        let adopted_at = self.subtrees.adopted_at(name.0);
        self.subtrees.has_directory(name.0).then(|| Coverage {
            since: adopted_at.unwrap_or(held.since.into_std()),
            top: Ino::ROOT,
            entry: self.subtrees.entry(name).map(|(ino, _)| ino),
        })
    }

    /// Drops the local copy. The leases are released once the node has everything.
    pub(super) fn end_lease(&mut self) {
        if let Phase::Held(held) = &self.lease.phase {
            held.ended.notify_one();
            (self.lease.phase, self.lease.reservation) = (Phase::Ending, None);
            self.lease.streak = Streak::default();
            self.unopened.clear();
        }
        self.subtrees = Subtrees::default();
    }
}

impl Behind {
    /// Locks the state, and first drops a copy that has been idle. A mount that was paused or cut
    /// off thus stops using its copy before the node stops waiting for it.
    pub(super) fn current(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        if matches!(&state.lease.phase, Phase::Held(held) if held.used.elapsed() >= IDLE) {
            state.end_lease();
        }
        state
    }

    /// Tries to lease a directory that the volume has just created.
    pub(super) async fn try_lease(self: &Arc<Self>, directory: &Stat) {
        let Ok(_turn) = self.turn.try_lock() else {
            return;
        };
        if !self.state.lock().lease.may_request() {
            return;
        }
        let lease = self.remote.inodes().lease_subtree(directory.ino.0);
        let answer = timeout(CALL_TIMEOUT, lease).await;
        let mut state = self.current();
        let Ok(Ok(Some(now))) = answer else {
            tracing::debug!(?answer, "the node granted no lease on a new directory");
            return state.lease.pause();
        };
        if self.note_grant(&mut state, directory.ino, now) {
            state.subtrees.add_top(directory.clone());
        }
    }

    /// Notes that a name in a directory is about to change, and tries to lease the directory if
    /// many changes follow each other. Nothing else may change its entries meanwhile.
    pub(super) async fn before_change_in(self: &Arc<Self>, directory: Ino) {
        let is_wanted = {
            let mut state = self.current();
            let is_leased = state.subtrees.has_directory(directory);
            state.lease.streak.note_change(is_leased)
        };
        if is_wanted {
            Box::pin(self.try_adopt(directory)).await;
        }
    }

    async fn try_adopt(self: &Arc<Self>, directory: Ino) {
        let Ok(_turn) = self.turn.try_lock() else {
            return;
        };
        {
            let mut state = self.state.lock();
            if !state.lease.may_request() {
                return;
            }
            state.subtrees.expect_listing();
        }
        let requested = Instant::now();
        let lease = self.remote.inodes().lease_existing_subtree(directory.0);
        let answer = timeout(CALL_TIMEOUT, lease).await;
        let mut state = self.current();
        let overtaken = state.subtrees.take_overtaken();
        let Ok(Ok(Some((now, listed)))) = answer else {
            tracing::debug!(%directory, "the node granted no lease on an existing directory");
            return state.lease.streak.note_answer(false);
        };
        if !self.note_grant(&mut state, directory, now) {
            return;
        }
        let listing = listed.and_then(|listed| listing_of(listed).ok());
        state.lease.streak.note_answer(listing.is_some());
        let Some((stat, mut entries)) = listing else {
            return;
        };
        // The node may have given up waiting for an answer that is late.
        let is_usable = requested.elapsed() < IDLE && state.subtrees.len() < INODES_MAX;
        let Some(overtaken) = overtaken.filter(|_| is_usable) else {
            return state.end_lease();
        };
        let open = &self.remote.shared().open;
        for entry in &mut entries {
            // A node that has restarted does not know this mount's writers.
            if overtaken.contains(&entry.ino) || open.writer(entry.ino.0).is_some() {
                entry.stat = None;
            }
        }
        state.subtrees.adopt(stat, entries);
    }

    /// Begins to hold a lease that the node has granted. Returns false if the leases are ending.
    fn note_grant(self: &Arc<Self>, state: &mut State, top: Ino, now: Timestamp) -> bool {
        match state.lease.phase {
            Phase::Ending => return false,
            Phase::Held(_) => state.lease.note_use(),
            Phase::None => {
                let ended = Arc::new(Notify::new());
                tokio::spawn(Arc::clone(self).hold(Arc::clone(&ended)));
                state.lease.phase = Phase::Held(Held {
                    top,
                    clock: NodeClock::starting_at(now),
                    since: Instant::now(),
                    used: Instant::now(),
                    ended,
                });
            }
        }
        true
    }

    /// Reserves inode numbers if there are none. If that fails, the leases end.
    pub(super) async fn reserve(&self) {
        if self.state.lock().lease.needs_reservation().is_none() {
            return;
        }
        let _turn = self.turn.lock().await;
        let Some(top) = self.state.lock().lease.needs_reservation() else {
            return;
        };
        let answer = timeout(CALL_TIMEOUT, self.remote.inodes().reserve_inodes(top.0)).await;
        let mut state = self.state.lock();
        match answer {
            // A node that has lost a reservation grants it again, but would refuse its next batch.
            Ok(Ok(unused)) if state.outbox.relies_on(unused.start) => state.end_lease(),
            Ok(Ok(unused)) if state.lease.now().is_some() => {
                state.lease.reservation = Some(Reservation {
                    first: unused.start,
                    unused,
                    since: Instant::now(),
                });
            }
            _ => state.end_lease(),
        }
    }

    pub(super) fn end_lease(&self) {
        self.state.lock().end_lease();
    }

    /// Ends the leases if another client has changed a leased subtree without a recall. The node's
    /// own services can do that, and so can anybody after the node has stopped waiting for this mount.
    pub(super) fn heard(&self, record: &Result<Record>) {
        let mut state = self.state.lock();
        let is_local = |ino: Ino| state.subtrees.stat(ino).is_some();
        let is_overtaken = match record {
            Ok(record) if self.remote.shared().is_own(record) => false,
            Ok(record) => record.changes.iter().any(|change| {
                [change.ino, change.parent]
                    .into_iter()
                    .chain(change.old_parent)
                    .any(is_local)
            }),
            Err(_) => true,
        };
        if is_overtaken {
            state.lease.pause();
            state.end_lease();
        }
    }

    /// Holds the leases until they end, and then releases them.
    async fn hold(self: Arc<Self>, ended: Arc<Notify>) {
        // This outlives the release, because the node ends the leases when the call is cancelled.
        let mut recalled = pin!(self.until_recalled());
        tokio::select! {
            () = &mut recalled => self.state.lock().lease.pause(),
            () = self.until_idle() => {}
            () = ended.notified() => {}
        }
        let drafts = {
            let mut state = self.state.lock();
            state.end_lease();
            Vec::from_iter(state.drafts.values().cloned())
        };
        join_all(drafts.iter().map(|draft| draft.hand_over())).await;
        self.drain().await;
        let _turn = self.turn.lock().await;
        let released = timeout(CALL_TIMEOUT, self.remote.inodes().release_subtrees()).await;
        tracing::debug!(?released, "released the subtree leases");
        self.state.lock().lease.phase = Phase::None;
    }

    async fn until_recalled(&self) {
        let inodes = self.remote.inodes();
        while let Ok(Ok(false)) = timeout(CALL_TIMEOUT, inodes.await_subtree_recall()).await {}
    }

    async fn until_idle(&self) {
        loop {
            sleep(TICK).await;
            let state = self.state.lock();
            if !matches!(&state.lease.phase, Phase::Held(held) if held.used.elapsed() < IDLE) {
                return;
            }
            let old = state.drafts.values().filter(|it| it.age() >= DRAFT_AGE_MAX);
            for draft in old {
                let draft = Arc::clone(draft);
                tokio::spawn(async move { draft.hand_over().await });
            }
        }
    }
}

fn listing_of(leased: LeasedDirectory) -> Result<(Stat, Vec<DirEntry>)> {
    let entries = leased.entries.into_iter().map(convert::entry);
    let entries = entries.collect::<Result<_>>()?;
    Ok((Stat::try_from(leased.stat)?, entries))
}
