//! The metastore of one zone in PostgreSQL. Every commit is durable when it is acknowledged, even
//! if relaxed durability was requested.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{
    Commit, Error, FlushBarrier, Freshness, Limits, Metastore, MetastoreSnapshot, Page,
    RestoreStep, Restoring, Result, Revision, Scan, Txn, Value,
};
use nexus_service_api::helpers::BarrierSlot;
use parking_lot::RwLock;
use sqlx::Row;
use sqlx::postgres::PgRow;
use tokio::sync::{Mutex, Semaphore, watch};

use super::error::{lost, superseded};
use super::reads::{self, Snapshot, revision};
use super::statement::query;
use super::{ZoneDatabase, restoring};

pub(super) struct Rows {
    database: ZoneDatabase,
    zone: i32,
    known: Arc<Known>,
    barrier: BarrierSlot,
    snapshots: Arc<Semaphore>,
    /// Held during a restore step, until the database has responded.
    stepping: Arc<Mutex<()>>,
}

/// State that can be cached, because no other node changes the zone.
struct Known {
    newest: watch::Sender<Revision>,
    restoring: RwLock<Option<Restoring>>,
}

impl Known {
    /// Records a revision. Reads call this too, because a read may see a commit before its writer
    /// gets the response.
    fn saw(&self, revision: Revision) {
        self.newest
            .send_if_modified(|newest| std::mem::replace(newest, revision.max(*newest)) < revision);
    }
}

impl Rows {
    /// Creates the metastore. The columns of `found` are the zone's number and revision, and the
    /// target revision, note and last key of any unfinished restore.
    pub(super) fn new(database: ZoneDatabase, found: &PgRow) -> sqlx::Result<Self> {
        let bytes = |column| {
            Ok::<_, sqlx::Error>(
                found
                    .try_get::<Option<Vec<u8>>, _>(column)?
                    .map(Bytes::from),
            )
        };
        let (note, last_key) = (bytes(3)?.unwrap_or_default(), bytes(4)?);
        let restoring = found.try_get::<Option<i64>, _>(2)?.map(|end| Restoring {
            revision: revision(end),
            last_key,
            note,
        });
        Ok(Self {
            database,
            zone: found.try_get(0)?,
            known: Arc::new(Known {
                newest: watch::Sender::new(revision(found.try_get(1)?)),
                restoring: RwLock::new(restoring),
            }),
            barrier: BarrierSlot::default(),
            snapshots: Arc::new(Semaphore::new(Limits::STANDARD.snapshots_max)),
            stepping: Arc::default(),
        })
    }

    fn check_whole(&self) -> Result<()> {
        match *self.known.restoring.read() {
            Some(_) => Err(Restoring::refusal()),
            None => Ok(()),
        }
    }

    /// Fails after the end of a lease, because a read may then have seen the next holder's rows.
    fn check_held(&self) -> Result<()> {
        let writer = &self.database.writer;
        if writer.superseded.is_cancelled() && writer.lost.is_cancelled() {
            return Err(superseded());
        }
        Ok(())
    }

    async fn reach(&self, freshness: Freshness) -> Result<()> {
        match freshness {
            Freshness::AtLeast(Revision(least @ 1..)) => {
                self.changed(Revision(least - 1)).await.map(drop)
            }
            _ => self.check_whole(),
        }
    }
}

#[async_trait]
impl Metastore for Rows {
    fn limits(&self) -> Limits {
        Limits::STANDARD
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        Ok(vec![
            "the metastore's database may keep deleted data, such as PostgreSQL's dead rows and write-ahead log".into(),
            "the data may remain in the SQL tables and search indexes on the disks of nodes that served the zone earlier".into(),
        ])
    }

    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>> {
        Ok(self
            .get_many(&[Bytes::copy_from_slice(key)], freshness)
            .await?
            .pop()
            .flatten())
    }

    async fn get_many(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Option<Value>>> {
        self.limits().check_keys(keys)?;
        self.reach(freshness).await?;
        let values = self.database.lookups.get(self.zone, keys).await?;
        self.check_held()?;
        if let Some(newest) = values.iter().flatten().map(|value| value.revision).max() {
            self.known.saw(newest);
        }
        Ok(values)
    }

    async fn scan(&self, scan: Scan, freshness: Freshness) -> Result<Page> {
        self.reach(freshness).await?;
        let found = self.database.readers.fetch(reads::scan(self.zone, &scan)?);
        let page = reads::page(found.await?, &scan);
        self.check_held()?;
        self.known.saw(page.revision);
        Ok(page)
    }

    async fn commit(&self, txn: Txn) -> Result<Commit> {
        self.limits().check_txn(&txn)?;
        self.barrier.pass().await?;
        let known = Arc::clone(&self.known);
        let feed = (self.database.feed.clone()).map(|feed| (feed, Arc::<[_]>::from(&txn.ops[..])));
        let note = move |commit| {
            if let Commit::Applied(revision) = commit {
                known.saw(revision);
                if let Some((feed, ops)) = feed {
                    _ = feed.send((revision, ops));
                }
            }
            Ok(commit)
        };
        self.database.writer.commit_then(self.zone, txn, note).await
    }

    async fn changed(&self, after: Revision) -> Result<Revision> {
        self.check_whole()?;
        let mut newest = self.known.newest.subscribe();
        tokio::select! {
            biased;
            () = self.database.writer.lost.cancelled() => self.check_held().and(Err(lost())),
            changed = newest.wait_for(|newest| *newest > after) => changed.map(|newest| *newest).map_err(|_| lost()),
        }
    }

    async fn sync(&self) -> Result<Revision> {
        self.check_whole()?;
        self.barrier.pass().await?;
        Ok(*self.known.newest.borrow())
    }

    fn set_barrier(&self, barrier: Arc<dyn FlushBarrier>) {
        self.barrier.set(barrier);
    }

    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>> {
        self.check_whole()?;
        let place = Arc::clone(&self.snapshots)
            .try_acquire_owned()
            .map_err(|_| {
                Error::limit(
                    "too many metastore snapshots are open; wait for another export or backup \
                     to finish",
                )
                .with("most", self.limits().snapshots_max)
            })?;
        Ok(Arc::new(
            Snapshot::take(&self.database.readers, self.zone, place).await?,
        ))
    }

    async fn restore(&self, step: RestoreStep) -> Result<()> {
        let (turn, known) = (
            Arc::clone(&self.stepping).lock_owned().await,
            Arc::clone(&self.known),
        );
        let (newest, begun) = (*known.newest.borrow(), known.restoring.read().clone());
        self.limits().check_restore(&step, newest, begun.as_ref())?;
        if step == RestoreStep::Abandon {
            // Clear the note first, so that an import cannot resume the restore if this step is
            // interrupted.
            let forget =
                query("UPDATE nexus_store_zones SET note = '' WHERE zone = $1").bind(self.zone);
            self.database.writer.run(forget).await?;
            self.database.erase_rows(self.zone).await?;
        }
        let statement = restoring::statement(self.zone, &step);
        let note = move |taken: Option<PgRow>| {
            taken.ok_or_else(|| Restoring::not_empty(*known.newest.borrow()))?;
            if let (RestoreStep::Finish, Some(begun)) = (&step, &begun) {
                known.saw(begun.revision);
            }
            *known.restoring.write() = restoring::after(step, begun);
            drop(turn);
            Ok(())
        };
        self.database.writer.run_then(statement, note).await
    }

    async fn restoring(&self) -> Result<Option<Restoring>> {
        Ok(self.known.restoring.read().clone())
    }
}
