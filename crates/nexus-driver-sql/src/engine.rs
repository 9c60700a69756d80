//! The `Engine` trait, which hides the differences between SQLite and PostgreSQL.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Result, Timestamp};
use nexus_store_api::{DerivedStore, ExtraRows, QueryLimits, Rows};
use sea_orm::DatabaseConnection;

/// The SQL that is specific to one database.
pub(crate) struct Dialect {
    pub name: &'static str,
    /// The migration to each schema version, starting at version 1. A released migration never
    /// changes.
    pub migrations: &'static [&'static str],
    /// A query that returns a row if the tables exist.
    pub has_tables: &'static str,
    /// A query that returns the size of the tables and their indexes, in bytes.
    pub size: &'static str,
    /// A statement that stops other nodes from migrating until the transaction ends.
    pub lock: Option<&'static str>,
    /// An expression for the database's time in milliseconds, if several nodes may share the
    /// database. Without it, the last node to claim the lease has it.
    pub now_ms: Option<&'static str>,
}

#[async_trait]
pub(crate) trait Engine: Send + Sync + 'static {
    fn dialect(&self) -> &'static Dialect;

    /// Returns an error if there is too little disk space to continue writing.
    fn check_room(&self) -> Result<()> {
        Ok(())
    }

    /// Returns an error if queries could not be run.
    async fn check_reader(&self) -> Result<()> {
        Ok(())
    }

    /// Returns an error if the tables could not be written. Otherwise returns whether the database
    /// exists yet.
    async fn check(&self, writer: &DatabaseConnection) -> Result<bool>;

    /// Grants the read-only role access to the views. Called after the lease is acquired.
    async fn admit_readers(&self, _writer: &DatabaseConnection) -> Result<()> {
        Ok(())
    }

    /// Implements [`RecordStore::scrub`](nexus_store_api::RecordStore::scrub).
    async fn scrub(&self, _writer: &DatabaseConnection) -> Result<Vec<String>> {
        Ok(vec![
            "PostgreSQL keeps deleted rows of the SQL tables, and the texts, words and vectors of search, until VACUUM FULL, and in its write-ahead log".into(),
        ])
    }

    /// Implements [`RecordStore::derived`](nexus_store_api::RecordStore::derived).
    fn derived(&self, _zone: Timestamp) -> Option<Arc<dyn DerivedStore>> {
        None
    }

    async fn query(&self, sql: &str, extra: ExtraRows, limits: QueryLimits) -> Result<Rows>;
}
