//! Groups files that must be kept together: a `.git` directory, or an SQLite database and its logs.
//! Applying only some of a group's changes would corrupt it.

use std::io;
use std::path::Path;

use crate::file_state::FileState;
use crate::files::contents::Contents;
use crate::files::real;
use crate::stage::Change;
use crate::{git, sqlite};

/// Returns the path that identifies the group of `path`. For most files this is `path` itself.
pub(crate) fn group_of(path: &Path) -> &Path {
    git::directory_of(path)
        .or(sqlite::database_of(path))
        .unwrap_or(path)
}

/// Returns the real state that a change starts from, with the logs of a database applied. An error is a conflict
/// that cannot be forced.
pub(super) fn whole_state(
    contents: &Contents,
    change: &Change,
    found: Option<FileState>,
    is_dry_run: bool,
) -> io::Result<Option<FileState>> {
    let path = &change.path;
    let stamp = found.as_ref().and_then(FileState::stamp);
    let is_database = stamp.is_some_and(|it| sqlite::is_database(path, it.size));
    if is_database && sqlite::is_open(path)? {
        return Err(io::Error::other(
            "it is open outside the run; close it first",
        ));
    }
    match sqlite::has_log(path) {
        true if is_database && is_dry_run => contents.fold(path, |file| real::thing(file).ok()?),
        true if is_database => sqlite::recover(path, true).and_then(|()| real::thing(path)),
        true if change
            .to
            .as_ref()
            .is_some_and(|to| contents.is_database(path, to)) =>
        {
            Err(io::Error::other(
                "a -wal or -journal file of another database has its name; remove that first",
            ))
        }
        _ => Ok(found),
    }
}

/// Returns the reason for a conflict in a database.
pub(super) fn unfit(error: &io::Error) -> String {
    format!("it belongs to a database that cannot be replaced: {error}")
}
