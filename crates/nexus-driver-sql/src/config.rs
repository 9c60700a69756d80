//! Where the tables are.

use std::path::PathBuf;

/// A file of SQLite.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SqliteConfig {
    /// It is made when it is needed.
    pub file: PathBuf,
    /// Room on its disk that the tables leave free.
    pub reserve_bytes: u64,
}

impl SqliteConfig {
    /// Without a reserve.
    #[must_use]
    pub fn new(file: impl Into<PathBuf>) -> Self {
        Self {
            file: file.into(),
            reserve_bytes: 0,
        }
    }
}

/// A database of PostgreSQL. Its addresses may have passwords, so it cannot be printed.
#[derive(Clone)]
#[non_exhaustive]
pub struct PostgresConfig {
    /// For the role that makes and writes the tables.
    pub address: String,
    /// The same database for a role that may change nothing; without one there are no questions. It has
    /// to be a login of its own: a question could take a `SET ROLE` back.
    pub reader: Option<String>,
}

impl PostgresConfig {
    /// With these two addresses.
    #[must_use]
    pub fn new(address: String, reader: Option<String>) -> Self {
        Self { address, reader }
    }
}
