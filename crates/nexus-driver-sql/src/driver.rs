//! [`SqlRecordStore`], which migrates and updates the SQL tables under a write lease.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures::TryStreamExt;
use nexus_kernel::{Error, Result, Revision, Timestamp};
use nexus_store_api::{
    Claim, DerivedStore, ExtraRows, Mark, QueryLimits, RecordStore, Rows, Update,
};
use sea_orm::{
    ConnectionTrait, DatabaseConnection, DatabaseTransaction, DbErr, QueryResult, Statement,
    TransactionTrait,
};
use tokio::time::timeout;

use crate::edits::statements;
use crate::engine::Engine;
use crate::error::{not_responding, of_orm};
use crate::sqlite::{Resting, Tables};

/// The duration of a lease, measured by the database's clock.
const LEASE_MS: i64 = 6_000;
/// The timeout for one database call. Deleting millions of rows takes less time than this.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// How long a stopping node waits for the database.
pub(crate) const CLOSE_WITHIN: Duration = Duration::from_secs(1);
/// A fencing token that no lease has.
const NO_FENCE: i64 = -1;

/// The SQL tables of one zone in one database. It must be created inside a tokio runtime.
#[derive(nexus_macros::SendSync)]
pub struct SqlRecordStore {
    writer: DatabaseConnection,
    engine: Box<dyn Engine>,
    /// The fencing token of the lease that this store acquired last. Each acquisition increments
    /// the token in the database.
    fence: AtomicI64,
    /// `None` on PostgreSQL, where the lease must be renewed even while the zone is idle.
    pub(crate) resting: Option<Resting>,
}

/// The row of `nexus_progress`.
pub(crate) struct Progress {
    version: usize,
    fence: i64,
    lease_left_ms: i64,
    pub(crate) mark: Option<Mark>,
}

impl SqlRecordStore {
    pub(crate) fn new(writer: DatabaseConnection, engine: impl Engine) -> Self {
        Self {
            writer,
            engine: Box::new(engine),
            fence: AtomicI64::new(NO_FENCE),
            resting: None,
        }
    }

    /// Reads the progress row. Returns `None` if the tables do not exist yet.
    async fn progress(&self, db: &impl ConnectionTrait) -> Result<Option<Progress>> {
        let dialect = self.engine.dialect();
        if row(db, dialect.has_tables).await?.is_none() {
            return Ok(None);
        }
        let now = dialect.now_ms.unwrap_or("leased_until_ms");
        let sql = format!(
            "SELECT schema_version, fence, leased_until_ms - {now}, zone, revision, witness, witness_time FROM nexus_progress"
        );
        let found = row(db, &sql).await?.as_ref().map(Progress::read);
        match found.transpose().map_err(of_orm)? {
            Some(found) if found.version > dialect.migrations.len() => Err(Error::unsupported(
                "the SQL tables were created by a newer version of Nexus; run that \
                 version, or use an empty database",
            )
            .with("schema", found.version)
            .with("supported", dialect.migrations.len())),
            found => Ok(found),
        }
    }

    /// Reads the progress row. Returns `None` if the tables must be created or migrated.
    pub(crate) async fn current(&self, db: &impl ConnectionTrait) -> Result<Option<Progress>> {
        let newest = self.engine.dialect().migrations.len();
        Ok(self
            .progress(db)
            .await?
            .filter(|found| found.version == newest))
    }

    async fn migrated(&self) -> Result<Progress> {
        let dialect = self.engine.dialect();
        loop {
            if let Some(found) = self.current(&self.writer).await? {
                return Ok(found);
            }
            self.engine.check(&self.writer).await?;
            let tx = answered(self.writer.begin()).await?;
            if let Some(lock) = dialect.lock {
                answered(tx.execute_unprepared(lock)).await?;
            }
            self.migrate(&tx).await?;
            answered(tx.commit()).await?;
        }
    }

    /// Runs the missing migrations. `tx` must hold a lock that stops others from doing the same.
    pub(crate) async fn migrate(&self, tx: &DatabaseTransaction) -> Result<()> {
        let dialect = self.engine.dialect();
        let version = self.progress(tx).await?.map_or(0, |found| found.version);
        for migration in &dialect.migrations[version..] {
            answered(tx.execute_unprepared(migration)).await?;
        }
        set(
            tx,
            &format!("schema_version = {}", dialect.migrations.len()),
        )
        .await?;
        Ok(())
    }

    pub(crate) async fn size_in(&self, db: &impl ConnectionTrait) -> Result<u64> {
        let found = row(db, self.engine.dialect().size).await?;
        let size = found.map_or(Ok(0), |row| row.try_get_by_index(0));
        size.map(i64::cast_unsigned).map_err(of_orm)
    }

    pub(crate) fn fence(&self) -> i64 {
        self.fence.load(Ordering::Relaxed)
    }

    /// Gives up the fencing token, and returns it if there was one.
    pub(crate) fn forget_fence(&self) -> Option<i64> {
        Some(self.fence.swap(NO_FENCE, Ordering::Relaxed)).filter(|fence| *fence != NO_FENCE)
    }

    pub(crate) fn renewed(&self) -> String {
        format!(
            "leased_until_ms = {} + {LEASE_MS}",
            self.engine.dialect().now_ms.unwrap_or("0")
        )
    }

    /// Acquires an expired lease, unless its holder is in the middle of an update.
    async fn take(&self, db: &impl ConnectionTrait, found: &Progress) -> Result<bool> {
        let free = match self.engine.dialect().now_ms {
            Some(now) => format!(
                "AND EXISTS (SELECT FROM nexus_progress WHERE leased_until_ms <= {now} FOR UPDATE SKIP LOCKED)"
            ),
            None => String::new(),
        };
        let take = format!(
            "fence = fence + 1, {} WHERE fence = {} {free}",
            self.renewed(),
            found.fence
        );
        let taken = set(db, &take).await?;
        if taken {
            self.engine.admit_readers(&self.writer).await?;
            self.fence.store(found.fence + 1, Ordering::Relaxed);
        }
        Ok(taken)
    }

    /// Acquires or renews the lease of the tables whose progress row is `found`.
    pub(crate) async fn claim_in(
        &self,
        db: &impl ConnectionTrait,
        found: &Progress,
    ) -> Result<Claim> {
        let is_ours = if found.fence != self.fence() {
            found.lease_left_ms <= 0 && self.take(db, found).await?
        } else if self.engine.dialect().now_ms.is_some() && found.lease_left_ms < LEASE_MS * 5 / 6 {
            set(
                db,
                &format!("{} WHERE fence = {}", self.renewed(), found.fence),
            )
            .await?
        } else {
            true
        };
        Ok(Claim {
            is_ours,
            mark: found.mark,
        })
    }

    /// Applies an update, and commits `tx`.
    pub(crate) async fn apply_in(
        &self,
        tx: DatabaseTransaction,
        from: Option<Mark>,
        update: Update,
    ) -> Result<()> {
        let Update { mut edits, mark } = update;
        // Update the progress row first, so that it is locked for the rest of the transaction.
        let moved = format!(
            "zone = {}, revision = {}, witness = {}, witness_time = {} WHERE fence = {} AND revision {}",
            mark.zone.0,
            mark.revision.0,
            mark.witness.0.0,
            mark.witness.1.0,
            self.fence(),
            from.map_or_else(|| "IS NULL".into(), |from| format!("= {}", from.revision.0)),
        );
        if !set(&tx, &moved).await? {
            return Err(Error::conflict(
                "another node has written to the SQL tables; give each zone its own \
                 database",
            ));
        }
        // The next edit is read from the zone while the database works on this one.
        let mut next = edits.try_next().await?;
        while let Some(edit) = next {
            let write = async {
                for statement in statements(tx.get_database_backend(), edit) {
                    self.engine.check_room()?;
                    answered(tx.execute_raw(statement)).await?;
                }
                Ok(())
            };
            ((), next) = futures::future::try_join(write, edits.try_next()).await?;
        }
        set(&tx, &self.renewed()).await?;
        answered(tx.commit()).await
    }
}

#[async_trait]
impl RecordStore for SqlRecordStore {
    fn dialect(&self) -> &'static str {
        self.engine.dialect().name
    }

    async fn claim(&self) -> Result<Claim> {
        if self.fence() != NO_FENCE
            && let Some(tables) = self.resting.as_ref().and_then(Resting::tables)
        {
            return Ok(tables.claim);
        }
        let found = self.migrated().await?;
        self.claim_in(&self.writer, &found).await
    }

    async fn apply(&self, from: Option<Mark>, update: Update) -> Result<()> {
        self.engine.check_room()?;
        let tx = answered(self.writer.begin()).await?;
        self.apply_in(tx, from, update).await
    }

    async fn query(&self, sql: &str, limits: QueryLimits) -> Result<Rows> {
        self.query_with(sql, Vec::new(), limits).await
    }

    async fn query_with(&self, sql: &str, extra: ExtraRows, limits: QueryLimits) -> Result<Rows> {
        self.engine.query(sql, extra, limits).await
    }

    async fn check(&self) -> Result<()> {
        if self.engine.check(&self.writer).await? {
            self.progress(&self.writer).await?;
        }
        self.engine.check_reader().await
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        self.engine.scrub(&self.writer).await
    }

    async fn stored_bytes(&self) -> Result<u64> {
        if let Some(tables) = self.resting.as_ref().and_then(Resting::tables) {
            return Ok(tables.bytes);
        }
        self.size_in(&self.writer).await
    }

    fn derived(&self, zone: Timestamp) -> Option<Arc<dyn DerivedStore>> {
        self.engine.derived(zone)
    }

    async fn rest(&self) {
        let Some(resting) = self.resting.as_ref().filter(|it| it.is_connected()) else {
            return;
        };
        // If the tables cannot be read, the next claim connects again and reports why.
        let found = self.current(&self.writer).await.ok().flatten();
        let ours = found.filter(|found| found.fence == self.fence());
        let claim = ours.map(|found| Claim {
            is_ours: true,
            mark: found.mark,
        });
        let bytes = self.size_in(&self.writer).await.ok();
        let tables = claim
            .zip(bytes)
            .map(|(claim, bytes)| Tables { claim, bytes });
        if let Err(cause) = resting.begin(tables).await {
            tracing::warn!(%cause, "cannot close the idle connection to the SQL tables");
        }
    }

    async fn release(&self) {
        if let Some(fence) = self.forget_fence()
            && self.engine.dialect().now_ms.is_some()
        {
            let ended = format!("leased_until_ms = 0 WHERE fence = {fence}");
            _ = timeout(CLOSE_WITHIN, set(&self.writer, &ended)).await;
        }
    }

    async fn close(&self) {
        self.release().await;
        _ = timeout(CLOSE_WITHIN, self.writer.close_by_ref()).await;
    }
}

impl Progress {
    pub(crate) fn read(row: &QueryResult) -> Result<Self, DbErr> {
        let number = |column| row.try_get_by_index::<i64>(column);
        let revision = |column| number(column).map(|number| Revision(number.cast_unsigned()));
        let mark = match row.try_get_by_index::<Option<i64>>(3)? {
            Some(zone) => Some(Mark {
                zone: Timestamp(zone),
                revision: revision(4)?,
                witness: (revision(5)?, Timestamp(number(6)?)),
            }),
            None => None,
        };
        Ok(Self {
            version: usize::try_from(number(0)?).unwrap_or(usize::MAX),
            fence: number(1)?,
            lease_left_ms: number(2)?,
            mark,
        })
    }
}

/// Updates the progress row, and returns whether the `WHERE` condition matched.
async fn set(db: &impl ConnectionTrait, change: &str) -> Result<bool> {
    let done =
        answered(db.execute_unprepared(&format!("UPDATE nexus_progress SET {change}"))).await?;
    Ok(done.rows_affected() > 0)
}

pub(crate) async fn row(db: &impl ConnectionTrait, sql: &str) -> Result<Option<QueryResult>> {
    answered(db.query_one_raw(Statement::from_string(db.get_database_backend(), sql))).await
}

pub(crate) async fn answered<T>(call: impl Future<Output = Result<T, DbErr>>) -> Result<T> {
    timeout(SILENCE_MAX, call)
        .await
        .map_err(|_| not_responding())?
        .map_err(of_orm)
}
