//! Leases of zones. A lease is a row that names a term, and it is valid while that term is live.
//!
//! The rows are changed on the writer connection, so in order with the zone's own changes. Each such
//! statement is a transaction of its own, so members cannot deadlock or wait for a paused node.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Metastore, ObjectStore, Result};
use nexus_macros::compile_once;
use sqlx::{Row, query_as};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::term::Term;
use crate::zones::ZoneDatabase;
use crate::zones::error::{failed, superseded};
use crate::zones::feed::Feed;
use crate::zones::position::count_write;
use crate::zones::statement::query;
use crate::zones::writer::Writer;

/// How long an erasure or an eviction waits for the holder.
const WAIT_MAX: Duration = Duration::from_secs(5);
const RETRY_EVERY: Duration = Duration::from_millis(25);
const SHARDS: usize = 32;

/// The exclusive right to change a zone. Dropping it does not release the zone.
#[derive(Clone, nexus_macros::SendSync)]
pub struct ZoneLease {
    stores: (Arc<dyn Metastore>, Arc<dyn ObjectStore>),
    number: u64,
    writer: Writer,
    ended: CancellationToken,
}

#[compile_once]
impl ZoneLease {
    /// Returns the zone's stores, which change nothing once the lease has ended.
    #[must_use]
    pub fn stores(&self) -> (Arc<dyn Metastore>, Arc<dyn ObjectStore>) {
        self.stores.clone()
    }

    /// Returns a number that is greater than that of every earlier lease of the zone.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.number
    }

    /// Verifies that no other node held the zone at `then`.
    ///
    /// # Errors
    ///
    /// `Unavailable` once the lease has ended.
    pub async fn confirm_since(&self, then: Instant) -> Result<()> {
        let confirm = self.writer.confirm_since(then);
        let confirmed = self.ended.run_until_cancelled(confirm).await;
        // The token is cancelled before the zone is released, so it must be checked last.
        (confirmed.filter(|_| !self.ended.is_cancelled())).ok_or_else(superseded)?
    }

    /// Returns a token that is cancelled when the lease ends.
    #[must_use]
    pub fn ended(&self) -> CancellationToken {
        self.ended.child_token()
    }
}

/// The token that ends the newest lease of each zone. Its address identifies that lease.
type Shard = HashMap<String, Arc<CancellationToken>>;

/// The zones that a term may hold. A zone's shard is locked while the zone is taken or released.
#[derive(Default)]
pub(super) struct Leases {
    shards: [Mutex<Shard>; SHARDS],
    hasher: RandomState,
}

impl Leases {
    async fn lock(&self, zone: &str) -> MutexGuard<'_, Shard> {
        let shard = self.hasher.hash_one(zone) as usize % SHARDS;
        self.shards[shard].lock().await
    }
}

/// Releases a lease when it is dropped, so that a failed or cancelled call leaves none behind.
struct LeaseGuard {
    term: Arc<Term>,
    zone: String,
    ended: Arc<CancellationToken>,
    is_armed: bool,
}

impl LeaseGuard {
    fn new(term: &Arc<Term>, zone: &str, ended: Arc<CancellationToken>) -> Self {
        Self {
            term: Arc::clone(term),
            zone: zone.to_owned(),
            ended,
            is_armed: true,
        }
    }

    /// Returns a handle whose statements are not started once the lease has ended.
    fn database(&self) -> ZoneDatabase {
        let mut database = self.term.database.clone();
        database.writer.superseded = self.ended.child_token();
        database.writer.lost = database.writer.superseded.clone();
        database
    }

    fn disarm(mut self) {
        self.is_armed = false;
    }

    async fn release(self) {
        self.term.end_lease(&self.zone, &self.ended).await;
        self.disarm();
    }
}

impl Drop for LeaseGuard {
    fn drop(&mut self) {
        if let (true, Ok(runtime)) = (self.is_armed, Handle::try_current()) {
            let (term, ended) = (Arc::clone(&self.term), Arc::clone(&self.ended));
            let zone = std::mem::take(&mut self.zone);
            runtime.spawn(async move { term.end_lease(&zone, &ended).await });
        }
    }
}

impl Term {
    pub(super) async fn lease(
        self: &Arc<Self>,
        zone: &str,
        feed: Option<Feed>,
    ) -> Result<Option<ZoneLease>> {
        let Some((guard, number)) = self.take(zone).await? else {
            return Ok(None);
        };
        let mut database = guard.database();
        database.feed = feed;
        // Only a statement that starts after the takeover sees the previous holder's last commit.
        let lease = ZoneLease {
            stores: database.into_stores(zone).await?,
            number,
            writer: self.database.writer.clone(),
            ended: CancellationToken::clone(&guard.ended),
        };
        guard.disarm();
        Ok(Some(lease))
    }

    /// Takes a zone unless another live term has it, and returns the number of the lease.
    async fn take(self: &Arc<Self>, zone: &str) -> Result<Option<(LeaseGuard, u64)>> {
        // A lease of the root zone counts as a write, so a database that lost its number is refused.
        const TAKE: &str = concat!(
            "WITH taken AS (INSERT INTO nexus_store_leases AS lease VALUES ($1, $2) ON CONFLICT (zone) \
             DO UPDATE SET term = $2 WHERE NOT nexus_store_is_live(lease.term) RETURNING 1), counted AS (",
            count_write!(),
            " AND $1 = '' AND EXISTS (TABLE taken) RETURNING writes) \
             SELECT nextval(pg_get_serial_sequence('nexus_store_terms', 'term')), (TABLE counted) AS writes FROM taken"
        );
        let mut shard = self.leases.lock(zone).await;
        let guard = LeaseGuard::new(self, zone, Arc::new(self.ended.child_token()));
        if let Some(earlier) = shard.insert(zone.to_owned(), Arc::clone(&guard.ended)) {
            earlier.cancel();
        }
        let take = query(TAKE).alone().bind(zone).bind(self.number);
        let Some(taken) = guard.database().writer.run(take).await? else {
            shard.remove(zone);
            guard.disarm();
            return Ok(None);
        };
        let number: i64 = taken.try_get(0).map_err(failed)?;
        Ok(Some((guard, number.cast_unsigned())))
    }

    pub(super) async fn release(self: &Arc<Self>, zone: &str) {
        let ended = self.leases.lock(zone).await.get(zone).cloned();
        if let Some(ended) = ended {
            LeaseGuard::new(self, zone, ended).release().await;
        }
    }

    /// Releases a zone, unless a newer lease has replaced the one that `ended` belongs to.
    async fn end_lease(&self, zone: &str, ended: &Arc<CancellationToken>) {
        const RELEASE: &str = "DELETE FROM nexus_store_leases WHERE zone = $1 AND term = $2";
        let (mut shard, writer) = (self.leases.lock(zone).await, &self.database.writer);
        if !shard.get(zone).is_some_and(|it| Arc::ptr_eq(it, ended)) {
            return;
        }
        // Whatever its result, this statement waits for those that are already queued.
        _ = writer.run(query("SELECT").independent()).await;
        ended.cancel();
        let release = query(RELEASE).alone().bind(zone).bind(self.number);
        if let Err(error) = writer.run(release).await
            && !self.ended.is_cancelled()
        {
            tracing::error!(%error, zone, "cannot release a zone, so this node reconnects to the database");
            self.ended.cancel();
        }
        shard.remove(zone);
    }

    pub(super) async fn erase(self: &Arc<Self>, zone: &str) -> Result<()> {
        let began = Instant::now();
        while began.elapsed() < WAIT_MAX {
            if let Some((guard, _)) = self.take(zone).await? {
                guard.database().erase(zone).await?;
                guard.release().await;
                return Ok(());
            }
            sleep(RETRY_EVERY).await;
        }
        let message = "cannot erase the zone, because another node still has it open; try again";
        Err(Error::unavailable(message).with("zone", zone))
    }

    pub(super) async fn evict(&self, zone: &str) -> Result<()> {
        const HOLDER: &str = "SELECT term FROM nexus_store_leases WHERE zone = $1 AND term <> $2 AND nexus_store_is_live(term)";
        const TERMINATE: &str = "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' \
            AND mode = 'ExclusiveLock' AND granted AND database = (SELECT oid FROM pg_database WHERE datname = current_database()) \
            AND objsubid = 1 AND ((classid::bigint << 32) | objid::bigint) = nexus_store_term_lock($1)";
        let readers = &self.database.readers;
        let evict = async {
            let holder = query_as::<_, (i64,)>(HOLDER).bind(zone).bind(self.number);
            if let Some((holder,)) = readers.fetch(holder).await?.pop() {
                let terminate = || readers.fetch::<()>(query_as(TERMINATE).bind(holder));
                while !terminate().await?.is_empty() {
                    sleep(RETRY_EVERY).await;
                }
            }
            Ok(())
        };
        timeout(WAIT_MAX, Box::pin(evict)).await.map_err(|_| {
            let message = "the database has not yet ended the connection of the node that holds the zone; try again";
            Error::unavailable(message).with("zone", zone)
        })?
    }
}
