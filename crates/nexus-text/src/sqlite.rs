//! How to recognise an SQLite database and the files that belong to it.

/// The first bytes of a database.
pub const HEADER: [u8; 16] = *b"SQLite format 3\0";

/// What SQLite appends to the name of a database for the logs that hold its unfinished changes.
pub const LOGS: [&str; 2] = ["-wal", "-journal"];

/// The same for all files that belong to a database.
pub const COMPANIONS: [&str; 3] = [LOGS[0], LOGS[1], "-shm"];

/// Returns the name of the database that a file would belong to, or else the name itself.
#[must_use]
pub fn database_of(name: &str) -> &str {
    let database = COMPANIONS
        .iter()
        .find_map(|ending| name.strip_suffix(ending));
    database.unwrap_or(name)
}
