//! [`RecordStore`](nexus_store_api::RecordStore) on SQLite and, with the feature `postgres`, on
//! PostgreSQL. This crate is meant for users who embed Nexus.
//!
//! `driver` keeps the tables, the same way on both, through sea-orm; `edits` makes its statements.
//! `sqlite` and `postgres` have what differs: above all how the database itself keeps a question from
//! doing anything but read. Tables are called `nexus_…`; questions go to views with plain names.
//!
//! `derived` keeps what search works out of contents, in a file of its own.
//!
//! `zones` is another thing: the zones themselves in a database of PostgreSQL, for nodes that take turns at serving them.
#![deny(missing_docs)]

mod answer;
mod config;
mod derived;
mod driver;
mod edits;
mod engine;
mod error;
#[cfg(feature = "postgres")]
mod postgres;
mod sqlite;
#[cfg(feature = "postgres")]
mod zones;

#[cfg(test)]
mod tests;

pub use config::{PostgresConfig, SqliteConfig};
pub use derived::SqliteDerivedStore;
pub use driver::SqlRecordStore;
#[cfg(feature = "postgres")]
pub use zones::ZoneDatabase;
