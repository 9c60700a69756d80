//! Directory leases, which let a remote mount answer lookups and listings from its cache.
//!
//! A lease covers a directory and the inodes of its entries, for a fixed term. After a commit by
//! another client has changed a covered inode, and before that commit is acknowledged, the node
//! recalls the inode and waits for the holder to confirm. An inode is covered before it is read, so
//! the holder either reads a change or gets its recall.
//!
//! A holder that cannot be reached stops using its cache a second after its last call. Commits wait
//! for that after a broken connection, and after a restart or failover of a zone that had leases.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use nexus_kernel::{Error, Metastore, Result, Timestamp};
use nexus_service_api::{Clock, Context};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::lease_holders::{Bans, HolderId};

mod marker;
mod order;
#[cfg(test)]
mod tests;

use marker::Marker;
use order::CommitOrder;
pub(crate) use order::Ticket;

/// How long a lease lasts.
const TERM: Duration = Duration::from_secs(5);
/// How long a holder's call waits for a recall. A holder trusts its cache only for
/// [`RECALL_TIMEOUT`] from the start of its last answered call, so two calls must fit in that time.
const HEARTBEAT: Duration = Duration::from_millis(250);
/// How long a commit waits for a holder. A holder that takes longer loses all its leases.
const RECALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long no lease is granted after a change of permissions has been recalled. The authorizer
/// learns of the change only when the commit returns.
const SETTLING: Duration = Duration::from_millis(100);
/// The maximum number of holders in a zone.
const HOLDERS_MAX: usize = 1024;
/// The maximum number of inodes that the leases of a zone cover.
const COVERED_MAX: usize = 1 << 20;
/// One key may use one part in this many of each maximum.
const SHARE_OF_A_KEY: usize = 4;

/// The directory leases of a zone.
#[derive(Default)]
pub struct DirectoryLeases {
    holders: Mutex<Vec<Holder>>,
    order: CommitOrder,
    bans: Bans,
    marker: Marker,
    /// No lease is granted before this time.
    closed_until: Mutex<Option<Instant>>,
}

/// What a holder must drop from its cache.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Recall {
    /// The number with which the holder confirms this recall.
    pub sequence: u64,
    /// The inodes whose attributes and entries may no longer be cached.
    pub inos: Vec<u64>,
    /// Whether nothing may be cached any longer.
    pub everything: bool,
}

/// What a commit has changed.
pub(crate) struct Changed {
    pub(crate) inos: Vec<u64>,
    /// The new directory entries, each as its directory and its inode.
    pub(crate) entries: Vec<(u64, u64)>,
    /// Whether a directory was moved or removed with everything below it.
    pub(crate) moves_directory: bool,
    /// Whether the commit may have changed who can see what.
    pub(crate) permissions: bool,
    /// The parts of a fork in which anything may have changed.
    pub(crate) parts: Vec<u64>,
}

struct Holder {
    id: HolderId,
    /// When the lease of each covered inode ends.
    covered: HashMap<u64, Instant>,
    /// The same for the directories above the leased ones.
    above: HashMap<u64, Instant>,
    /// When the last lease ends.
    ends: Instant,
    /// When the holder last called. It does not use its cache from [`RECALL_TIMEOUT`] after that
    /// until it has applied its recalls, so no commit need wait for it then.
    heard: Instant,
    /// When the leases that have ended were last removed from `covered`.
    swept: Instant,
    /// The unconfirmed recalls of inodes, with their sequence numbers. `None` stands for all inodes.
    recalled: HashMap<Option<u64>, u64>,
    /// The sequence number before the first recall.
    first: u64,
    /// The sequence number of the newest recall.
    newest: watch::Sender<u64>,
    /// The sequence number of the newest confirmed recall.
    confirmed: watch::Sender<u64>,
}

impl DirectoryLeases {
    /// Finds out whether mounts may rely on leases from the process that had the zone open before.
    pub(crate) async fn load(metastore: &dyn Metastore, clock: &dyn Clock) -> Result<Self> {
        let marker = Marker::load(metastore, clock).await?;
        Ok(Self {
            marker,
            ..Self::default()
        })
    }

    /// Records in the zone that it has leases, which must precede [`cover`](Self::cover). That takes
    /// one commit in five minutes.
    pub async fn announce(&self, metastore: &dyn Metastore, now: Timestamp) -> Result<()> {
        self.marker.renew(metastore, now).await
    }
}

#[nexus_macros::declare_send]
impl DirectoryLeases {
    /// Covers inodes with a lease for the caller. `above` are the directories on the path to them.
    /// Returns false if there are too many leases, or if the caller may have none at present.
    pub fn cover(&self, context: &Context, inos: &[u64], above: &[u64]) -> bool {
        let (now, mut holders) = (Instant::now(), self.holders.lock());
        holders.retain(|holder| holder.ends > now);
        let is_closed = self.closed_until.lock().is_some_and(|until| until > now);
        let Some(id) = HolderId::of(context).filter(|id| !is_closed && !self.bans.has(id)) else {
            return false;
        };
        let known = holders.iter().position(|holder| holder.id == id);
        let fits = |holders: &mut dyn Iterator<Item = &Holder>, share: usize| {
            let start = (usize::from(known.is_none()), inos.len());
            let (count, covered) = holders.fold(start, |(count, covered), holder| {
                (count + 1, covered + holder.covered.len())
            });
            count * share <= HOLDERS_MAX && covered * share <= COVERED_MAX
        };
        let mut of_key = holders.iter().filter(|holder| holder.id.has_key_of(&id));
        if !fits(&mut of_key, SHARE_OF_A_KEY) || !fits(&mut holders.iter(), 1) {
            return false;
        }
        let position = known.unwrap_or(holders.len());
        holders.extend(known.is_none().then(|| Holder::new(id, now)));
        let holder = &mut holders[position];
        if known.is_none() && self.marker.inherited_for(TERM).is_some() {
            holder.recall_earlier_leases();
        }
        holder
            .above
            .extend(above.iter().map(|ino| (*ino, now + TERM)));
        holder.ends = now + TERM;
        holder.heard = holder.heard.max(now);
        holder
            .covered
            .extend(inos.iter().map(|ino| (*ino, now + TERM)));
        true
    }

    /// Confirms the caller's recalls up to a sequence number, and waits for the next one. The
    /// result is empty if none comes within a quarter of a second.
    ///
    /// # Errors
    ///
    /// `NotFound` with the fact `leases` if the caller has no leases.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future keeps the leases, because the caller may not know that its connection
    /// has broken.
    pub async fn await_recall(&self, context: &Context, confirmed: u64) -> Result<Recall> {
        let (mut newest, confirmed) =
            self.with_holder(context, |holder| holder.confirm(confirmed))?;
        _ = timeout(HEARTBEAT, newest.wait_for(|newest| *newest > confirmed)).await;
        self.with_holder(context, |holder| {
            if !holder.newest.subscribe().same_channel(&newest) {
                holder.recall_earlier_leases();
            }
            holder.unconfirmed()
        })
    }

    /// Ends the leases of a caller that no longer uses its cache.
    pub fn release(&self, context: &Context) {
        self.holders.lock().retain(|holder| !holder.id.is(context));
    }

    /// Returns whether another client may have cached a directory, or anything below it.
    pub fn is_cached_by_others(&self, context: &Context, directory: u64) -> bool {
        let (now, holders) = (Instant::now(), self.holders.lock());
        let lasts = |ends: &Instant| *ends > now;
        let mut others = holders
            .iter()
            .filter(|it| !it.id.is(context) && lasts(&it.ends));
        others.any(|holder| {
            holder.covered.get(&directory).is_some_and(lasts)
                || holder.above.get(&directory).is_some_and(lasts)
                || holder.recalled.contains_key(&Some(directory))
                || holder.recalled.contains_key(&None)
        })
    }

    /// Waits up to a second for the commits that other clients have sent. Returns whether they have
    /// all ended.
    pub async fn await_sent_commits(&self, context: &Context) -> bool {
        let number = self.order.enter(context).number;
        let earlier = self.order.await_earlier(context, number);
        timeout(RECALL_TIMEOUT, earlier).await.is_ok()
    }

    /// Returns whether there are no leases, in which case a commit need not [recall](Self::recall).
    pub(crate) fn is_empty(&self) -> bool {
        self.holders.lock().is_empty() && self.marker.inherited_for(RECALL_TIMEOUT).is_none()
    }

    /// Waits as long as the recalls of a commit can take, for a retried request that finds its commit.
    pub(crate) async fn outwait_recalls(&self) {
        if !self.is_empty() {
            sleep(RECALL_TIMEOUT).await;
        }
    }

    /// Notes that a commit is about to be sent.
    pub(crate) fn begin_commit(&self, author: &Context) -> Ticket {
        self.order.enter(author)
    }

    /// Recalls what a commit has changed from all holders but its author, and waits for them.
    pub(crate) async fn recall(&self, author: &Context, changed: &Changed) {
        self.end_commit(self.begin_commit(author), author, changed)
            .await;
    }

    /// Works like [`recall`](Self::recall), for a commit that has been applied.
    pub(crate) async fn end_commit(&self, ticket: Ticket, author: &Context, changed: &Changed) {
        let deadline = Instant::now() + RECALL_TIMEOUT;
        let close_until = |until: Instant| {
            if changed.permissions {
                *self.closed_until.lock() = Some(until + SETTLING);
            }
        };
        close_until(deadline);
        let (waits, number) = (self.begin_recall(author, changed), ticket.number);
        drop(ticket);
        for (newest, mut confirmed, sequence) in waits {
            let confirmation = confirmed.wait_for(|confirmed| *confirmed >= sequence);
            let is_late = timeout_at(deadline, confirmation).await.is_err();
            if is_late && let Some(holder) = self.revoke(&newest) {
                tracing::warn!(
                    "a mount did not confirm the recall of a directory lease in time, and loses its leases"
                );
                self.bans.add(&holder, RECALL_TIMEOUT);
            }
        }
        close_until(Instant::now());
        // Commits of service rows alone do not wait, because the failover of other zones needs them.
        let inherited = self.marker.inherited_for(RECALL_TIMEOUT);
        if let Some(ends) = inherited.filter(|_| !changed.inos.is_empty()) {
            sleep_until(ends).await;
        }
        // If the author is late, the commits that recalled its leases end them.
        _ = timeout_at(deadline, self.await_own_recalls(author, number)).await;
    }

    /// Waits until a holder has dropped what the commits before its own have changed. A program can
    /// create a lock file as soon as another client's rename has freed the name, before that rename
    /// has returned. It must then see the renamed file.
    async fn await_own_recalls(&self, author: &Context, number: u64) {
        let is_holder = self.holders.lock().iter().any(|it| it.id.is(author));
        if !is_holder {
            return;
        }
        self.order.await_earlier(author, number).await;
        let recalls = self.with_holder(author, |holder| {
            let newest = *holder.newest.borrow();
            (newest, holder.confirmed.subscribe())
        });
        if let Ok((newest, mut confirmed)) = recalls {
            // An error means that the leases have ended.
            _ = confirmed.wait_for(|confirmed| *confirmed >= newest).await;
        }
    }

    fn begin_recall(
        &self,
        author: &Context,
        changed: &Changed,
    ) -> Vec<(watch::Receiver<u64>, watch::Receiver<u64>, u64)> {
        let (now, mut holders) = (Instant::now(), self.holders.lock());
        holders.retain(|holder| holder.ends > now);
        let mut waits = Vec::new();
        for holder in holders.iter_mut() {
            if holder.id.is(author) {
                holder.cover_entries(&changed.entries);
            } else if let Some(sequence) = holder.recall(changed, now)
                && now < holder.heard + RECALL_TIMEOUT
            {
                waits.push((
                    holder.newest.subscribe(),
                    holder.confirmed.subscribe(),
                    sequence,
                ));
            }
        }
        waits
    }

    fn with_holder<T>(&self, context: &Context, act: impl FnOnce(&mut Holder) -> T) -> Result<T> {
        let (now, mut holders) = (Instant::now(), self.holders.lock());
        holders.retain(|holder| holder.ends > now);
        let holder = holders.iter_mut().find(|holder| holder.id.is(context));
        holder.map(act).ok_or_else(|| {
            Error::not_found(
                "all directory leases of this client have ended; drop what was cached under them",
            )
            .with("leases", 0)
        })
    }

    /// Ends the leases of the holder whose recalls are announced on `newest`, as soon as it can no
    /// longer trust a lease that it has just received.
    fn revoke(&self, newest: &watch::Receiver<u64>) -> Option<HolderId> {
        let is_it = |holder: &Holder| holder.newest.subscribe().same_channel(newest);
        let (now, mut holders) = (Instant::now(), self.holders.lock());
        let position = holders.iter().position(is_it)?;
        let holder = &mut holders[position];
        holder.recall_earlier_leases();
        holder.ends = holder.ends.min(holder.heard + RECALL_TIMEOUT);
        let id = holder.id.clone();
        holders.retain(|holder| holder.ends > now);
        Some(id)
    }
}

impl Holder {
    fn new(id: HolderId, now: Instant) -> Self {
        // A client may not know yet that its earlier leases have ended, and confirm one of their
        // recalls. With a random start, that number means nothing here.
        let first = RandomState::new().hash_one(0) >> 1;
        Self {
            id,
            covered: HashMap::new(),
            above: HashMap::new(),
            first,
            ends: now,
            heard: now,
            swept: now,
            recalled: HashMap::new(),
            newest: watch::Sender::new(first),
            confirmed: watch::Sender::new(first),
        }
    }

    /// Extends the leases of directories to the entries that the holder itself has added.
    fn cover_entries(&mut self, entries: &[(u64, u64)]) {
        for (directory, ino) in entries {
            if let Some(&ends) = self.covered.get(directory) {
                let known = self.covered.entry(*ino).or_insert(ends);
                *known = ends.max(*known);
            }
        }
    }

    /// Recalls the covered inodes that have changed. Returns the recall that the commit must wait
    /// for, which may be an earlier one.
    fn recall(&mut self, changed: &Changed, now: Instant) -> Option<u64> {
        let next = *self.newest.borrow() + 1;
        let is_above = |ino: &u64| self.above.get(ino).is_some_and(|ends| *ends > now);
        let is_moved = changed.moves_directory && changed.inos.iter().any(is_above);
        let is_in_fork = |ino: &u64| changed.parts.contains(&crate::forks::part_of(*ino));
        let is_updated = !changed.parts.is_empty() && self.covered.keys().any(is_in_fork);
        if (changed.permissions || is_moved || is_updated) && !self.covered.is_empty() {
            self.covered.clear();
            self.recalled.insert(None, next);
        }
        let mut awaited = self.recalled.get(&None).copied();
        for ino in &changed.inos {
            if self.covered.remove(ino).is_some_and(|ends| ends > now) {
                self.recalled.insert(Some(*ino), next);
            }
            awaited = awaited.max(self.recalled.get(&Some(*ino)).copied());
        }
        if awaited == Some(next) {
            self.newest.send_replace(next);
        }
        awaited
    }

    /// Records a confirmation. Returns the channel of recalls, and the newest confirmed one.
    fn confirm(&mut self, sequence: u64) -> (watch::Receiver<u64>, u64) {
        let confirmed = *self.confirmed.borrow();
        let is_own = (self.first..=*self.newest.borrow()).contains(&sequence);
        if sequence != 0 && !is_own {
            self.recall_earlier_leases();
        }
        let is_new = is_own && confirmed < sequence;
        let confirmed = if is_new { sequence } else { confirmed };
        self.confirmed.send_replace(confirmed);
        self.recalled.retain(|_, recall| *recall > confirmed);
        let now = Instant::now();
        self.heard = now;
        if now >= self.swept + TERM {
            self.covered.retain(|_, ends| *ends > now);
            self.above.retain(|_, ends| *ends > now);
            self.swept = now;
        }
        (self.newest.subscribe(), confirmed)
    }

    /// Tells a client that still relies on leases that have ended to drop its cache.
    fn recall_earlier_leases(&mut self) {
        self.newest.send_modify(|newest| *newest += 1);
        self.recalled.insert(None, *self.newest.borrow());
    }

    fn unconfirmed(&self) -> Recall {
        Recall {
            sequence: *self.newest.borrow(),
            inos: self.recalled.keys().flatten().copied().collect(),
            everything: self.recalled.contains_key(&None),
        }
    }
}
