//! The record store of one zone in a shared database. It runs the migrations, the lease and the
//! updates of [`SqlRecordStore`] inside the zone's schema.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_store_api::{
    Claim, DerivedStore, ExtraRows, Mark, QueryLimits, RecordStore, Rows, Update,
};
use parking_lot::Mutex;
use sea_orm::{DatabaseConnection, DatabaseTransaction, TransactionTrait};
use sqlx::{AssertSqlSafe, Executor};
use tokio::time::{Instant, timeout};

use super::registry::{self, Login};
use super::{QUERIES_MAX, Shared};
use crate::driver::{CLOSE_WITHIN, Progress, SqlRecordStore, answered};
use crate::postgres::derived::{PostgresDerivedStore, Schema};
use crate::postgres::user_query::Reader;
use crate::postgres::{DIALECT, check_owner};

/// How often the holder of a lease checks the database's owner and the zone's role again.
const VERIFY_EVERY: Duration = Duration::from_secs(30);
const RENEW_WITHIN: Duration = Duration::from_secs(10);

#[derive(nexus_macros::SendSync)]
pub(super) struct ZoneRecords {
    shared: Arc<Shared>,
    id: String,
    tables: SqlRecordStore,
    /// The zone's login, and when it was last verified. `None` before the first claim.
    login: Arc<Mutex<Option<(Login, Instant)>>>,
}

impl ZoneRecords {
    pub(super) fn new(shared: Arc<Shared>, id: &str) -> Self {
        Self {
            tables: SqlRecordStore::new(shared.writer(), shared.engine()),
            shared,
            id: id.to_owned(),
            login: Arc::default(),
        }
    }

    fn login(&self) -> Result<Login> {
        let login = self.login.lock().clone().map(|(login, _)| login);
        login.ok_or_else(|| {
            Error::unavailable(
                "the zone's SQL tables are not ready; `nexus records status` shows why",
            )
        })
    }

    async fn begin(&self, login: &Login) -> Result<DatabaseTransaction> {
        let tx = answered(self.shared.writer().begin()).await?;
        registry::enter(&tx, login).await?;
        Ok(tx)
    }

    /// Renews the lease with one statement and no flush, because every open zone does so often.
    /// After `None`, a full claim finds out what is wrong.
    async fn renew(&self) -> Option<Claim> {
        let (login, _) = self
            .login
            .lock()
            .clone()
            .filter(|(_, at)| at.elapsed() < VERIFY_EVERY)?;
        let renew = format!(
            "SET LOCAL synchronous_commit = off; UPDATE {}.nexus_progress SET {} WHERE fence = {} AND schema_version = {} \
             RETURNING schema_version, fence, 0::bigint, zone, revision, witness, witness_time",
            login.name,
            self.tables.renewed(),
            self.tables.fence(),
            DIALECT.migrations.len(),
        );
        let renewed = timeout(
            RENEW_WITHIN,
            self.shared.pool().fetch_all(AssertSqlSafe(renew)),
        );
        let row = renewed.await.ok()?.ok()?.pop()?;
        Some(Claim {
            is_ours: true,
            mark: Progress::read(&row.into()).ok()?.mark,
        })
    }

    /// Claims the tables. Returns `None` if they or the role must be created or migrated first.
    async fn claim_existing(&self) -> Result<Option<Claim>> {
        let login = registry::find(&self.shared.writer(), &self.id).await?;
        self.shared.check_owner().await?;
        self.shared.check_private().await?;
        let Some(login) = login.filter(|login| login.has_role) else {
            return Ok(None);
        };
        let tx = self.begin(&login).await?;
        let Some(found) = self.tables.current(&tx).await? else {
            return Ok(None);
        };
        let claim = self.tables.claim_in(&tx, &found).await?;
        // If the acquisition is rolled back, another node gets the same fencing token.
        answered(tx.commit())
            .await
            .inspect_err(|_| _ = self.tables.forget_fence())?;
        *self.login.lock() = Some((login, Instant::now()));
        Ok(Some(claim))
    }

    async fn create(&self) -> Result<()> {
        self.shared.check().await?;
        let tx = answered(self.shared.writer().begin()).await?;
        let login = registry::create(&tx, &self.id, self.login().ok()).await?;
        registry::enter(&tx, &login).await?;
        self.tables.migrate(&tx).await?;
        registry::admit(&tx, &login).await?;
        answered(tx.commit()).await
    }
}

#[async_trait]
impl RecordStore for ZoneRecords {
    fn dialect(&self) -> &'static str {
        DIALECT.name
    }

    async fn claim(&self) -> Result<Claim> {
        let _place = self.shared.writers.acquire().await;
        if let Some(claim) = self.renew().await {
            return Ok(claim);
        }
        loop {
            match self.claim_existing().await? {
                Some(claim) => return Ok(claim),
                None => self.create().await?,
            }
        }
    }

    async fn apply(&self, from: Option<Mark>, update: Update) -> Result<()> {
        let _place = self.shared.writers.acquire().await;
        let tx = self.begin(&self.login()?).await?;
        self.tables.apply_in(tx, from, update).await
    }

    async fn query(&self, sql: &str, limits: QueryLimits) -> Result<Rows> {
        self.query_with(sql, Vec::new(), limits).await
    }

    async fn query_with(&self, sql: &str, extra: ExtraRows, limits: QueryLimits) -> Result<Rows> {
        let login = self.login()?;
        let _place = timeout(limits.time, self.shared.queries.acquire())
            .await
            .map_err(|_| {
                Error::limit(
                    "the query timed out while waiting for a database connection; try again later",
                )
                .with("queries_max", QUERIES_MAX)
            })?;
        let reader = Reader::new(self.shared.address_of(&login));
        let found = reader.run_query(sql, extra, limits).await;
        _ = timeout(CLOSE_WITHIN, reader.close()).await;
        found.map_err(|error| match error.kind() {
            Kind::PermissionDenied => Error::denied(
                "the zone's database role cannot run queries; let the roles nexus_zone_* log in with \
                 a password in pg_hba.conf and in any pooler, and grant them nothing else",
            ).with("role", &login.name).with("cause", error.fact("cause").unwrap_or("the role has more than read access")),
            _ => error,
        })
    }

    async fn check(&self) -> Result<()> {
        let _place = self.shared.writers.acquire().await;
        registry::exists(&self.shared.writer()).await?;
        self.shared.check_owner().await?;
        self.shared.check_private().await?;
        self.shared.check().await
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        self.tables.scrub().await
    }

    async fn stored_bytes(&self) -> Result<u64> {
        let _place = self.shared.writers.acquire().await;
        let tx = self.begin(&self.login()?).await?;
        self.tables.size_in(&tx).await
    }

    fn derived(&self, zone: Timestamp) -> Option<Arc<dyn DerivedStore>> {
        let schema = ZoneSchema {
            shared: Arc::clone(&self.shared),
            id: self.id.clone(),
            claimed: Arc::clone(&self.login),
            found: Mutex::default(),
        };
        let connections = Arc::clone(&self.shared.search);
        Some(Arc::new(PostgresDerivedStore::new(
            connections,
            schema,
            zone,
        )))
    }

    async fn release(&self) {
        if let (Some(fence), Ok(Login { name, .. })) = (self.tables.forget_fence(), self.login()) {
            let end = format!(
                "UPDATE {name}.nexus_progress SET leased_until_ms = 0 WHERE fence = {fence}"
            );
            _ = timeout(CLOSE_WITHIN, registry::run(&self.shared.writer(), &end)).await;
        }
    }

    async fn close(&self) {
        self.release().await;
    }
}

/// The zone's schema, as its derived store uses it.
struct ZoneSchema {
    shared: Arc<Shared>,
    id: String,
    /// The logins that the record store and the derived store last saw. Either one keeps the
    /// schema of a destroyed zone from being created again.
    claimed: Arc<Mutex<Option<(Login, Instant)>>>,
    found: Mutex<Option<Login>>,
}

#[async_trait]
impl Schema for ZoneSchema {
    async fn find(&self, db: &DatabaseConnection) -> Result<Option<String>> {
        let login = registry::find(db, &self.id).await?;
        Ok(login.map(|login| self.found.lock().insert(login).name.clone()))
    }

    async fn prepare(&self, db: &DatabaseConnection) -> Result<()> {
        let root = *self.shared.root.lock();
        check_owner(db, root).await?;
        let claimed = self.claimed.lock().clone().map(|(login, _)| login);
        let previous = claimed.or_else(|| self.found.lock().clone());
        let tx = answered(db.begin()).await?;
        registry::create(&tx, &self.id, previous).await?;
        answered(tx.commit()).await
    }
}
