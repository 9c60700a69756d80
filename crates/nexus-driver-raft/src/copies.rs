//! [`ZoneCopies`], with which a leader switches between strong and async mode, takes over from an
//! async leader, and reports lag and lost revisions.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use nexus_kernel::{Error, Op, Result, Revision, Timestamp};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

use crate::async_rows::{self, MODE, PERIOD};
use crate::config::{ASYNC_LEASE, EARLY_ENTRIES_MAX};
use crate::group::CopyLag;
use crate::leadership::Leadership;
use crate::log::Log;
use crate::state::revision_of;
use crate::wire::{Acknowledged, AsyncPeriod, Failover, Failovers, Member};

/// How long a report waits for another member.
const ASK_WITHIN: Duration = Duration::from_secs(2);

/// The acknowledged revisions that one failover has lost, or may have lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The first revision that did not survive.
    pub first: u64,
    /// The last revision that the former leader stored, or `None` until it can be asked.
    pub last: Option<u64>,
    /// The address of the former leader.
    pub leader: String,
    /// The time of the failover. A recovery has none.
    pub time: Option<Timestamp>,
}

/// A leader's control over the replication of its zone, for one term.
#[derive(nexus_macros::SendSync)]
pub struct ZoneCopies {
    leader: Leadership,
    id: u64,
    is_async: AtomicBool,
    /// The group keeps an async period going while this is set.
    wanted: Mutex<Option<Arc<()>>>,
    failovers: Mutex<Failovers>,
    /// Held while the rows are being changed.
    changing: tokio::sync::Mutex<()>,
}

#[nexus_macros::compile_once]
impl ZoneCopies {
    /// Continues the zone in its stored mode. Call it before the term's stores are used. After the
    /// failure of an async leader, it takes until that leader's lease has ended.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the term has ended, and any error from the stores.
    pub async fn open(leader: Leadership, now: Timestamp) -> Result<Self> {
        let rows = leader.metastore_unconfirmed();
        let id = leader.replica.ask(|group| Ok(group.id())).await?;
        let failovers = Failovers::read(&*rows).await?;
        let copies = Self {
            leader,
            id,
            is_async: AtomicBool::new(false),
            wanted: Mutex::default(),
            failovers: Mutex::new(failovers),
            changing: tokio::sync::Mutex::default(),
        };
        let period = async_rows::period(&*rows).await?;
        if let Some(period) = period.filter(|it| it.term != copies.leader.number()) {
            copies.take_over(period, now).await?;
        }
        // A new period replaces this member's note of what it acknowledged in its previous one.
        copies.complete_failovers(true).await?;
        if async_rows::is_async(&*rows).await? {
            copies.begin().await?;
        }
        Ok(copies)
    }

    /// Returns whether the zone is in async mode.
    #[must_use]
    pub fn is_async(&self) -> bool {
        self.is_async.load(Ordering::Acquire)
    }

    /// Checks that every member could take over the zone in async mode.
    ///
    /// # Errors
    ///
    /// `Conflict` if a member runs a version without async mode, or cannot be asked.
    pub async fn check_versions(&self) -> Result<()> {
        let members = self.leader.replica.members.borrow().members.clone();
        check_versions(&self.leader, &members).await
    }

    /// Changes the mode. After a change to strong mode, a quorum has every acknowledged change.
    ///
    /// # Errors
    ///
    /// `Unavailable` without a quorum.
    pub async fn set_async(&self, is_async: bool) -> Result<()> {
        let _changing = self.changing.lock().await;
        if is_async {
            self.commit(vec![Op::Put(MODE.into(), Bytes::new())])
                .await?;
            return self.begin().await;
        }
        self.close().await?;
        self.commit(vec![Op::Delete(MODE.into())]).await?;
        self.is_async.store(false, Ordering::Release);
        Ok(())
    }

    /// Stops acknowledging changes early, and waits until a quorum has them all. The next leader
    /// then loses nothing, and need not wait.
    ///
    /// # Errors
    ///
    /// `Unavailable` if no quorum has them within five seconds.
    pub async fn close(&self) -> Result<()> {
        *self.wanted.lock() = None;
        match self.is_async() {
            true => self.tell_group().await,
            false => Ok(()),
        }
    }

    /// Returns the copies of the zone. It sends no message.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the term has ended.
    pub async fn lags(&self) -> Result<Vec<CopyLag>> {
        let term = self.leader.number();
        self.leader.replica.ask(move |group| group.lags(term)).await
    }

    /// Returns how many voters have stored a revision, and how many voters there are.
    ///
    /// # Errors
    ///
    /// `Conflict` if a failover has lost the revision, `Unavailable` if the term has ended.
    pub async fn progress(&self, revision: Revision) -> Result<(u32, u32)> {
        if self.failovers.lock().skips(revision.0) {
            let message = "the revision was lost when the zone's leader failed; repeat the \
                           change, and see `nexus zones status`";
            return Err(Error::conflict(message).with("revision", revision));
        }
        // A change is acknowledged just before the Raft loop learns its revision.
        let is_here = revision <= revision_of(&*self.leader.metastore_unconfirmed()).await?;
        let mut voters = self.lags().await?;
        voters.retain(|it| it.votes);
        let reached = voters
            .iter()
            .filter(|it| it.is_leader && is_here || it.revision >= Some(revision.0));
        Ok((reached.count() as u32, voters.len() as u32))
    }

    /// Returns what failovers have lost, after asking the former leaders that have not reported yet.
    pub async fn losses(&self) -> Vec<Loss> {
        // Without a quorum the answers are not stored, and the next leader asks again.
        drop(timeout(2 * ASK_WITHIN, self.complete_failovers(false)).await);
        let failovers = self.failovers.lock();
        let lossy = failovers
            .all
            .iter()
            .filter(|it| it.acknowledged != Some(it.kept));
        Vec::from_iter(lossy.map(|it| {
            Loss {
                first: it.kept + 1,
                last: it.acknowledged,
                leader: former_leader(it)
                    .map(|(member, _)| member.address.clone())
                    .unwrap_or_default(),
                time: (it.time_ns != 0).then_some(Timestamp(it.time_ns)),
            }
        }))
    }
}

impl ZoneCopies {
    async fn commit(&self, ops: Vec<Op>) -> Result<()> {
        self.leader
            .propose(async_rows::transaction(ops))
            .await
            .map(drop)
    }

    async fn begin(&self) -> Result<()> {
        self.is_async.store(true, Ordering::Release);
        self.wanted.lock().get_or_insert_default();
        self.tell_group().await
    }

    async fn tell_group(&self) -> Result<()> {
        let wanted = self
            .wanted
            .lock()
            .as_ref()
            .map(Arc::downgrade)
            .unwrap_or_default();
        let term = self.leader.number();
        self.leader
            .replica
            .until(move |group| group.want_async(term, wanted.clone()))
            .await
    }

    /// Ends a period that its leader has not ended. If this is interrupted, the next leader continues.
    async fn take_over(&self, period: AsyncPeriod, now: Timestamp) -> Result<()> {
        // The margin allows for clocks that run at different speeds.
        let lease_ends = Instant::now() + ASYNC_LEASE + ASYNC_LEASE / 10;
        let (term, rows) = (period.term, self.leader.metastore_unconfirmed());
        let mut failovers = self.failovers.lock().clone();
        let is_intact = !failovers.has(&period)
            && period.leader.as_ref().is_some_and(|it| it.id == self.id)
            && self
                .leader
                .replica
                .ask(move |group| Ok(group.has_kept(term)))
                .await?;
        if !is_intact {
            if !failovers.has(&period) {
                let kept = revision_of(&*rows).await?.0;
                tracing::warn!(
                    zone = &*self.leader.replica.zone,
                    revision = kept,
                    "taking over an async zone; any later revision is lost, see `nexus zones \
                     status`"
                );
                failovers.add(period, kept, EARLY_ENTRIES_MAX, now.0);
                self.commit(failovers.ops()).await?;
            }
            // Empty transactions use up every revision that the former leader can have given out.
            let until = failovers.all.last().map_or(0, |it| it.skipped_until);
            let unused = revision_of(&*rows).await?.0..until;
            let skipping = Vec::from_iter(unused.map(|_| self.commit(Vec::new())));
            try_join_all(skipping).await?;
            *self.failovers.lock() = failovers;
            sleep_until(lease_ends).await;
        }
        self.commit(vec![Op::Delete(PERIOD.into())]).await
    }

    /// Records what the former leaders had acknowledged, as far as they can be asked.
    async fn complete_failovers(&self, only_own: bool) -> Result<()> {
        let known = self.failovers.lock().clone();
        let asking = Vec::from_iter(known.all.iter().map(|it| self.ask_about(it, only_own)));
        let answers = join_all(asking).await;
        if answers.iter().all(Option::is_none) {
            return Ok(());
        }
        let _changing = self.changing.lock().await;
        let ops = {
            let mut failovers = self.failovers.lock();
            for (failover, answer) in failovers.all.iter_mut().zip(answers) {
                failover.acknowledged = failover.acknowledged.or(answer);
            }
            failovers.ops()
        };
        self.commit(ops).await
    }

    /// Returns the former leader's last revision, unless it is recorded or cannot be found out now.
    async fn ask_about(&self, failover: &Failover, only_own: bool) -> Option<u64> {
        let (member, term) = former_leader(failover).filter(|_| failover.acknowledged.is_none())?;
        if only_own && member.id != self.id {
            return None;
        }
        let noted = self
            .acknowledged_by(member)
            .await
            .filter(|it| it.term <= term)?;
        let last = if noted.term == term {
            noted.revision
        } else {
            0
        };
        Some(last.max(failover.kept).min(failover.skipped_until))
    }

    /// Returns `None` if the member cannot be asked or has no log of the zone.
    async fn acknowledged_by(&self, member: &Member) -> Option<Acknowledged> {
        let (replica, zone) = (&self.leader.replica, &*self.leader.replica.zone);
        if member.id == self.id {
            let head = Log::head(&*replica.disk.log(), zone).await.ok()?;
            return Some(head.acknowledged.unwrap_or_default());
        }
        let asking = replica.network.logs(member, vec![zone.to_owned()]);
        let logs = timeout(ASK_WITHIN, asking).await.ok()?.ok()?;
        logs.acknowledged.get(zone).copied()
    }
}

/// Checks that these members run a version with async mode. Only such a version reports what it has
/// acknowledged in the root zone, of which every member has a log.
pub(crate) async fn check_versions(leader: &Leadership, members: &[Member]) -> Result<()> {
    let own = leader.replica.ask(|group| Ok(group.id())).await?;
    for member in members {
        if member.id == own {
            continue;
        }
        let asking = leader
            .replica
            .network
            .logs(member, vec![crate::ROOT.to_owned()]);
        let message = match timeout(ASK_WITHIN, asking).await {
            Ok(Ok(logs)) if !logs.acknowledged.is_empty() => continue,
            Ok(Ok(_)) => "a member runs a version of Nexus without async mode; upgrade it first",
            _ => {
                "a member has not confirmed that its version has async mode; start it or keep \
                 the zone off it, and try again"
            }
        };
        return Err(Error::conflict(message).with("node", &member.address));
    }
    Ok(())
}

fn former_leader(failover: &Failover) -> Option<(&Member, u64)> {
    let period = failover.period.as_ref()?;
    Some((period.leader.as_ref()?, period.term))
}
