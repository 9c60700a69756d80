//! A [`RecordStore`](nexus_store_api::RecordStore) on SQLite and, with the `postgres` feature, on
//! PostgreSQL. This crate is meant for users who embed Nexus.
//!
//! The `driver` module maintains the tables through sea-orm, in the same way on both databases, and
//! `edits` builds its statements. The `sqlite` and `postgres` modules contain the differences,
//! chiefly how each database restricts a user's query to reading. Table names start with `nexus_`,
//! and queries use views without that prefix. `postgres::shared` keeps the tables of many zones in
//! one database.
//!
//! The `derived` module caches the data that search derives from file contents, in a separate
//! SQLite file with sqlite-vec. `postgres::derived` keeps it beside the tables, with pgvector.
//!
//! The `zones` module is independent of the record store. It stores the zones themselves in
//! PostgreSQL, either for one active node with standby nodes, or for many nodes that lease zones.
//! The `metastore` module keeps one zone's metadata in a SQLite file, and `cache` is a cache store
//! on either database.
#![deny(missing_docs)]

mod cache;
mod config;
mod derived;
mod driver;
mod edits;
mod engine;
mod error;
mod metastore;
#[cfg(feature = "postgres")]
mod postgres;
mod result_set;
mod sqlite;
#[cfg(feature = "postgres")]
mod zones;

#[cfg(test)]
mod tests;

pub use cache::SqlCacheStore;
pub use config::{PostgresConfig, SqliteConfig};
pub use derived::SqliteDerivedStore;
pub use driver::SqlRecordStore;
pub use metastore::SqliteMetastore;
#[cfg(feature = "postgres")]
pub use postgres::shared::RecordDatabase;
#[cfg(feature = "postgres")]
pub use zones::ZoneDatabase;
#[cfg(feature = "postgres")]
#[doc(hidden)]
pub use zones::member::{Connection, DatabaseMember, DatabaseNode, Following, Lane, ZoneLease};
