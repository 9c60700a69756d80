//! Groups files that must be kept together: a `.git` directory, or an SQLite database and its logs.
//! Applying only some of a group's changes would corrupt it.

use std::ffi::OsStr;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use nexus_text::sqlite::{COMPANIONS, HEADER, LOGS};

use crate::files::real;
use crate::{file_state, git};

/// Returns the path that identifies the group of `path`. For most files this is `path` itself.
pub(crate) fn group_of(path: &Path) -> &Path {
    let mut endings = COMPANIONS.into_iter();
    let database =
        endings.find_map(|ending| path.as_os_str().as_bytes().strip_suffix(ending.as_bytes()));
    git::directory_of(path)
        .or(database.map(|database| OsStr::from_bytes(database).as_ref()))
        .unwrap_or(path)
}

/// Returns whether a path belongs to an SQLite database that was used outside the run: the database
/// has a log that the run does not know, or was written after `since`.
pub(super) fn is_of_database_in_use(
    path: &Path,
    since: i64,
    is_known: impl Fn(&Path) -> bool,
) -> bool {
    let database = group_of(path);
    // Ignore errors, because the log's name may be too long to exist.
    let unknown = |path: &Path| real::metadata(Some(path).filter(|path| !is_known(path))?).ok()?;
    let has_log = LOGS.iter().any(|ending| {
        let mut log = database.to_owned();
        log.as_mut_os_string().push(ending);
        unknown(&log).is_some()
    });
    (has_log || unknown(database).is_some_and(|found| file_state::modified(&found) > since))
        && is_sqlite(database)
}

/// Returns whether the real file is an SQLite database.
pub(crate) fn is_sqlite(path: &Path) -> bool {
    real::open(path).is_ok_and(has_sqlite_header)
}

pub(crate) fn has_sqlite_header(mut file: impl Read) -> bool {
    let mut head = [0; 16];
    file.read_exact(&mut head).is_ok() && head == HEADER
}
