//! What differs between databases.

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_store_api::{QueryLimits, Rows};
use sea_orm::DatabaseConnection;

/// A database's own words.
pub(crate) struct Dialect {
    pub name: &'static str,
    /// What leads to each version of the tables, from 1. One that was released never changes.
    pub migrations: &'static [&'static str],
    /// Finds a row if there are tables.
    pub has_tables: &'static str,
    /// Keeps other nodes from migrating until the transaction ends.
    pub lock: Option<&'static str>,
    /// The database's time in milliseconds, where several nodes may use it. Without it, whoever comes
    /// last has the lease.
    pub now_ms: Option<&'static str>,
}

#[async_trait]
pub(crate) trait Engine: Send + Sync + 'static {
    fn dialect(&self) -> &'static Dialect;

    /// Refuses to write on where there is too little room.
    fn check_room(&self) -> Result<()> {
        Ok(())
    }

    /// Says what would keep questions from being answered.
    async fn check_reader(&self) -> Result<()> {
        Ok(())
    }

    /// Says what would keep the tables from being written, and whether the database is there yet.
    async fn check(&self, writer: &DatabaseConnection) -> Result<bool>;

    /// Called when the lease was taken.
    async fn admit_readers(&self, _writer: &DatabaseConnection) -> Result<()> {
        Ok(())
    }

    /// As [`RecordStore::scrub`](nexus_store_api::RecordStore::scrub).
    async fn scrub(&self, _writer: &DatabaseConnection) -> Result<Vec<String>> {
        Ok(vec![
            "PostgreSQL keeps deleted rows of the SQL tables until VACUUM FULL, and in its write-ahead log".into(),
        ])
    }

    async fn query(&self, sql: &str, limits: QueryLimits) -> Result<Rows>;
}
