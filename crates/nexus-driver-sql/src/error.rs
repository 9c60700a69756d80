//! What databases say, as errors of Nexus.
//!
//! The codes are those of SQLite's "Result and Error Codes", and of appendix A of PostgreSQL's manual.

use std::fmt::Display;
use std::time::Duration;

use nexus_kernel::Error;
use rusqlite::ffi;
use sea_orm::{DbErr, RuntimeErr};

pub(crate) fn of_orm(error: DbErr) -> Error {
    match &error {
        DbErr::Conn(RuntimeErr::SqlxError(cause))
        | DbErr::Exec(RuntimeErr::SqlxError(cause))
        | DbErr::Query(RuntimeErr::SqlxError(cause)) => of_sqlx(cause),
        _ => away().with("cause", error),
    }
}

pub(crate) fn of_sqlx(error: &sqlx::Error) -> Error {
    let sqlx::Error::Database(said) = error else {
        return away().with("cause", error);
    };
    let code = said.code().unwrap_or_default();
    let error = match said.try_downcast_ref::<sqlx::sqlite::SqliteError>() {
        Some(_) => of_sqlite(code.parse().unwrap_or_default()),
        None => of_postgres(&code),
    };
    error.with("cause", said.message())
}

pub(crate) fn of_sqlite(extended_code: i32) -> Error {
    match extended_code & 0xFF {
        ffi::SQLITE_FULL => full(),
        ffi::SQLITE_READONLY | ffi::SQLITE_PERM => read_only(),
        ffi::SQLITE_CANTOPEN => cannot_open(),
        ffi::SQLITE_CORRUPT | ffi::SQLITE_NOTADB => Error::corrupt(
            "the file of the record store is damaged, or no database; stop the node and remove it, and it is made anew",
        ),
        ffi::SQLITE_ERROR => other_tables(),
        _ => away(),
    }
}

pub(crate) fn of_postgres(code: &str) -> Error {
    match code {
        "53100" => full(),
        "25006" => read_only(),
        "42501" | "3F000" => no_rights(),
        "28000" | "28P01" => Error::denied(
            "the database does not let this role in; check its name, and the password in its address or in PGPASSWORD",
        ),
        "3D000" | "42704" => {
            Error::not_found("there is no such database or role; make it, or check the address")
        }
        "42P07" | "42P01" | "42703" => other_tables(),
        _ => refused(),
    }
}

/// For a code without a message of its own. PgBouncer sends nearly all of its errors with one code, 08P01.
pub(crate) fn refused() -> Error {
    Error::unavailable(
        "PostgreSQL, or the pooler in front of it, refused the request; the cause and the server's log say why",
    )
}

pub(crate) fn away() -> Error {
    Error::unavailable(
        "the database of records does not answer; check that it runs, and its address",
    )
}

pub(crate) fn cannot_open() -> Error {
    Error::denied(
        "the file of the record store cannot be opened; check that its folder is there, and that this user may write to it",
    )
}

pub(crate) fn full() -> Error {
    Error::limit("the disk of the record store is full; make room, and it catches up by itself")
}

pub(crate) fn read_only() -> Error {
    Error::denied("the database of records is read-only; name one that can be written")
}

pub(crate) fn no_rights() -> Error {
    Error::denied(
        "the node's role may not make or write its tables; let it own the database, or grant it CREATE on the schema",
    )
}

fn other_tables() -> Error {
    Error::conflict(
        "the database has other tables than Nexus made, or lacks some; give it an empty database or schema",
    )
}

pub(crate) fn wrong_sql(problem: impl Display) -> Error {
    Error::invalid("the database cannot answer this SQL; `nexus sql --schema` tells the tables and the dialect")
        .with("problem", problem)
}

pub(crate) fn does_more_than_read(problem: impl Display) -> Error {
    Error::invalid(
        "a question is one SELECT that only reads the tables; change files, and the tables follow",
    )
    .with("problem", problem)
}

pub(crate) fn too_slow(time: Duration) -> Error {
    Error::limit("the question took too long; ask by an indexed column, or allow more time")
        .with("timeout_ms", time.as_millis())
}
