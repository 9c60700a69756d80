//! What the server says, by the codes in appendix A of its manual.

use nexus_kernel::Error;

use crate::error::{no_rights, of_postgres, refused};

#[expect(clippy::needless_pass_by_value, reason = "it is given to `map_err`")]
pub(super) fn failed(error: sqlx::Error) -> Error {
    let sqlx::Error::Database(said) = &error else {
        return away().with("cause", &error);
    };
    match &*said.code().unwrap_or_default() {
        "53100" => Error::limit("the disk of the database is full; make room on its server"),
        "25006" => {
            Error::unavailable("the database is read-only, as a standby is; name its primary")
        }
        "42704" => Error::unsupported("zones take PostgreSQL 14 or later; upgrade the server"),
        "42501" | "3F000" => no_rights(),
        "42P07" | "42P01" | "42703" | "42883" => other_tables(),
        code @ ("28000" | "28P01" | "3D000") => of_postgres(code),
        _ => refused(),
    }
    .with("cause", said.message())
}

pub(super) fn away() -> Error {
    Error::unavailable(
        "the database of the zones does not answer; check that it runs, and its address",
    )
}

pub(super) fn other_tables() -> Error {
    Error::corrupt(
        "the tables of the zones are not as Nexus made them; restore the database from a backup",
    )
}

pub(super) fn lost() -> Error {
    Error::unavailable(
        "this node has lost its session with the database, and another may serve by now; ask again",
    )
}
