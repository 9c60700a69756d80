//! The configuration of a record store on SQLite or PostgreSQL.

use std::path::PathBuf;

/// The configuration of a SQLite database file.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SqliteConfig {
    /// The database file, which is created when it is first needed.
    pub file: PathBuf,
    /// The disk space that the database must leave free, in bytes.
    pub reserve_bytes: u64,
}

impl SqliteConfig {
    /// Returns the configuration for `file`, with no reserved disk space.
    #[must_use]
    pub fn new(file: impl Into<PathBuf>) -> Self {
        Self {
            file: file.into(),
            reserve_bytes: 0,
        }
    }
}

/// The configuration of a PostgreSQL database. It does not implement `Debug`, because its URLs may
/// contain passwords.
#[derive(Clone)]
#[non_exhaustive]
pub struct PostgresConfig {
    /// The connection URL of the role that creates and writes the tables.
    pub address: String,
    /// The connection URL of a read-only role in the same database. Without it, queries are not
    /// available. It must be a separate login, because a query could revert a `SET ROLE`.
    pub reader: Option<String>,
}

impl PostgresConfig {
    /// Returns the configuration for the writer's URL `address` and the optional URL of a `reader`.
    #[must_use]
    pub fn new(address: String, reader: Option<String>) -> Self {
        Self { address, reader }
    }
}
