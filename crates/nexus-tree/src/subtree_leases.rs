//! Subtree leases, which let a remote mount answer changes below a directory before it sends them.
//!
//! A request of another client that may touch a leased subtree first recalls the lease, and waits
//! until the holder has sent its changes. A lease grants no rights: the changes are checked like any
//! others when they arrive, even if that is after the lease has ended.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nexus_service_api::Context;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use crate::lease_holders::{Bans, HolderId};

#[cfg(test)]
mod tests;

/// How long a holder's call waits for a recall.
const POLL: Duration = Duration::from_secs(2);
/// How long leases last after the holder's latest call.
const TERM: Duration = Duration::from_secs(5);
/// How long a request waits for a holder, which then loses its leases.
const RECALL_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum number of holders in a zone.
const HOLDERS_MAX: usize = 256;
/// The maximum number of subtrees of one holder.
const SUBTREES_MAX: usize = 4096;

/// The subtree leases of a zone.
#[derive(Default)]
pub struct SubtreeLeases {
    holders: Mutex<Vec<Holder>>,
    /// Lets every request skip the lock while there are no holders.
    may_have_holders: AtomicBool,
    bans: Bans,
}

struct Holder {
    id: HolderId,
    /// The directories at the top of the leased subtrees.
    tops: HashSet<u64>,
    /// The directories above those tops that existed before their lease.
    above: HashSet<u64>,
    ends: Instant,
    /// When the leases were recalled. The channel closes when they end.
    recalled: watch::Sender<Option<Instant>>,
}

#[nexus_macros::declare_send]
impl SubtreeLeases {
    /// Leases the subtree below a directory to the caller. Returns false if there are too many
    /// leases, or if the caller may have none at present.
    pub fn grant(&self, context: &Context, top: u64) -> bool {
        let Some(id) = HolderId::of(context).filter(|id| !self.bans.has(id)) else {
            return false;
        };
        self.with_holders(|holders| {
            let known = holders.iter().position(|holder| holder.id == id);
            let position = known.unwrap_or(holders.len());
            if position == HOLDERS_MAX || holders.iter().any(|it| it.tops.contains(&top)) {
                return false;
            }
            holders.extend(known.is_none().then(|| Holder::new(id)));
            let holder = &mut holders[position];
            let has_room = holder.tops.len() < SUBTREES_MAX;
            has_room && holder.recalled.borrow().is_none() && holder.tops.insert(top)
        })
    }

    /// Extends the caller's leases to moves of the directories on a path. Returns false unless the
    /// caller holds the last of them.
    pub fn cover_moves(&self, context: &Context, chain: &[u64]) -> bool {
        self.with_holders(|holders| {
            let own = holders.iter_mut().find(|holder| holder.id.is(context));
            let own = own.filter(|it| chain.last().is_some_and(|top| it.tops.contains(top)));
            let Some(own) = own else {
                return false;
            };
            own.above.extend(chain);
            true
        })
    }

    /// Returns one leased inode of each other client that holds one of `inos`, or a directory below
    /// one of `moved`.
    pub fn in_the_way(&self, context: &Context, inos: &[u64], moved: &[u64]) -> Vec<u64> {
        self.with_holders(|holders| {
            let others = holders.iter().filter(|holder| !holder.id.is(context));
            others
                .filter(|it| it.holds_any(inos) || moved.iter().any(|ino| it.above.contains(ino)))
                .filter_map(|holder| holder.tops.iter().next().copied())
                .collect()
        })
    }

    /// Takes back a lease that the caller was not told of.
    pub fn withdraw(&self, context: &Context, top: u64) {
        self.with_holders(|holders| {
            holders.retain_mut(|holder| {
                let is_withdrawn = holder.id.is(context) && holder.tops.remove(&top);
                !is_withdrawn || !holder.tops.is_empty()
            });
        });
    }

    /// Returns whether a client other than the caller holds a lease.
    pub fn are_held_by_others(&self, context: &Context) -> bool {
        self.may_have_holders.load(Ordering::Acquire)
            && self.with_holders(|holders| holders.iter().any(|holder| !holder.id.is(context)))
    }

    /// Recalls the leases of other clients on any of `inos`, or all their leases if that is `None`,
    /// and waits until they have ended.
    pub async fn recall(&self, context: &Context, inos: Option<&[u64]>) {
        let is_affected = |holder: &&mut Holder| {
            !holder.id.is(context) && inos.is_none_or(|inos| holder.holds_any(inos))
        };
        let waits: Vec<_> = self.with_holders(|holders| {
            let affected = holders.iter_mut().filter(is_affected);
            affected.map(Holder::recall).collect()
        });
        for (mut recalled, ends) in waits {
            if timeout_at(ends, recalled.wait_for(|_| false))
                .await
                .is_err()
            {
                tracing::warn!(
                    "a mount did not send its changes in time after a recall, and loses its subtree leases"
                );
                self.end(|holder| holder.recalled.subscribe().same_channel(&recalled));
            }
        }
    }

    /// Recalls the caller's own leases, without waiting.
    pub fn recall_own(&self, context: &Context) {
        self.with_holders(|holders| {
            let own = holders.iter_mut().find(|holder| holder.id.is(context));
            own.map(Holder::recall)
        });
    }

    /// Renews the caller's leases, and waits up to two seconds for their recall. Returns whether
    /// they were recalled or have ended.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future ends the caller's leases, because it means that the caller has gone.
    pub async fn await_recall(&self, context: &Context) -> bool {
        let renewed = self.with_holders(|holders| {
            let holder = holders.iter_mut().find(|holder| holder.id.is(context))?;
            if holder.recalled.borrow().is_none() {
                holder.ends = Instant::now() + TERM;
            }
            Some(holder.recalled.subscribe())
        });
        let Some(mut recalled) = renewed else {
            return true;
        };
        let gone = scopeguard::guard(recalled.clone(), |channel| {
            self.end(|holder| holder.recalled.subscribe().same_channel(&channel));
        });
        let is_recalled = timeout(POLL, recalled.wait_for(Option::is_some))
            .await
            .is_ok();
        scopeguard::ScopeGuard::into_inner(gone);
        is_recalled
    }

    /// Ends the caller's leases.
    pub fn release(&self, context: &Context) {
        self.end(|holder| holder.id.is(context));
    }

    fn end(&self, is_it: impl Fn(&Holder) -> bool) {
        self.remove(&mut self.holders.lock(), is_it);
    }

    /// Removes holders, and bans them in proportion to how long they have made others wait.
    fn remove(&self, holders: &mut Vec<Holder>, is_it: impl Fn(&Holder) -> bool) {
        for holder in holders.extract_if(.., |holder| is_it(holder)) {
            if let Some(since) = *holder.recalled.borrow() {
                self.bans
                    .add(&holder.id, since.elapsed().min(RECALL_TIMEOUT));
            }
        }
    }

    /// Calls `act` with the holders whose leases have not ended.
    fn with_holders<T>(&self, act: impl FnOnce(&mut Vec<Holder>) -> T) -> T {
        let (now, mut holders) = (Instant::now(), self.holders.lock());
        self.remove(&mut holders, |holder| holder.ends <= now);
        let result = act(&mut holders);
        self.may_have_holders
            .store(!holders.is_empty(), Ordering::Release);
        result
    }
}

impl Holder {
    fn new(id: HolderId) -> Self {
        Self {
            id,
            tops: HashSet::new(),
            above: HashSet::new(),
            ends: Instant::now() + TERM,
            recalled: watch::Sender::new(None),
        }
    }

    fn holds_any(&self, inos: &[u64]) -> bool {
        inos.iter().any(|ino| self.tops.contains(ino))
    }

    /// Recalls the leases. Returns the channel that closes when they end, and their latest end.
    fn recall(&mut self) -> (watch::Receiver<Option<Instant>>, Instant) {
        if self.recalled.borrow().is_none() {
            let now = Instant::now();
            self.recalled.send_replace(Some(now));
            self.ends = now + RECALL_TIMEOUT;
        }
        (self.recalled.subscribe(), self.ends)
    }
}
