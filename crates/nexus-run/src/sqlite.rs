//! SQLite databases as files. A database and its logs are one unit: a log of another state corrupts it.
//!
//! The locks and formats are those of SQLite's documents "Database File Format" and "WAL-mode File Format".

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use nexus_text::sqlite::{COMPANIONS, HEADER, LOGS};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags};

use crate::files::real;

pub(crate) mod rows;

/// The start and length of the bytes of a database that every reader locks, and every connection in WAL mode.
const SHARED_BYTES: (i64, i64) = (0x4000_0002, 510);
/// The first two read locks in the `-shm` file. They hold back checkpoints, and restarts of the log.
const READ_MARKS: (i64, i64) = (123, 2);
const JOURNAL_MAGIC: [u8; 8] = [0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7];
const PAGE_BYTES_MIN: u64 = 512;

/// Returns the database that a file would belong to, by its name.
pub(crate) fn database_of(path: &Path) -> Option<&Path> {
    let name = path.as_os_str().as_bytes();
    let database = COMPANIONS
        .iter()
        .find_map(|it| name.strip_suffix(it.as_bytes()))?;
    Some(OsStr::from_bytes(database).as_ref()).filter(|_| !database.ends_with(b"/"))
}

fn with_ending(database: &Path, ending: &str) -> PathBuf {
    let mut path = database.to_owned();
    path.as_mut_os_string().push(ending);
    path
}

/// Returns the paths of a database, of its two logs and of its shared memory.
pub(crate) fn files_of(database: &Path) -> [PathBuf; 4] {
    ["", COMPANIONS[0], COMPANIONS[1], COMPANIONS[2]].map(|it| with_ending(database, it))
}

pub(crate) fn logs_of(database: &Path) -> [PathBuf; 2] {
    LOGS.map(|it| with_ending(database, it))
}

pub(crate) fn has_header(file: &File) -> bool {
    let mut head = [0; HEADER.len()];
    file.read_exact_at(&mut head, 0).is_ok() && head == HEADER
}

/// Returns whether the real file of this size is a database. The size rules out most files.
pub(crate) fn is_database(path: &Path, size: u64) -> bool {
    size > 0
        && size.is_multiple_of(PAGE_BYTES_MIN)
        && real::open(path).is_ok_and(|it| has_header(&it))
}

/// Returns whether a real log may hold changes. SQLite retires a log by removing, emptying or zeroing it.
pub(crate) fn has_log(database: &Path) -> bool {
    logs_of(database)
        .iter()
        .flat_map(|log| real::open(log))
        .any(|log| {
            let mut first = [0];
            log.read_exact_at(&mut first, 0).is_ok() && first != [0]
        })
}

/// Locks a real database as a reader does, so that at most its log grows until the files are closed. Returns
/// `None` while a writer is in the way.
pub(crate) fn hold_still(database: &Path) -> Option<Vec<File>> {
    let [.., memory] = files_of(database);
    let files = [(database, SHARED_BYTES), (&memory, READ_MARKS)].into_iter();
    let files = files.filter_map(|(path, bytes)| Some((real::open(path).ok()?, bytes)));
    files
        .map(|(file, bytes)| lock(&file, libc::F_OFD_SETLK, libc::F_RDLCK, bytes).map(|_| file))
        .collect()
}

/// Returns whether a program has a real database open. Of another user's file, and on a shared filesystem,
/// only connections that hold a lock can be seen.
#[expect(unsafe_code, reason = "no dependency wraps leases")]
pub(crate) fn is_open(database: &Path) -> io::Result<bool> {
    const F_SETSIG: i32 = 10;
    let file = real::open(database)?;
    if lock(&file, libc::F_OFD_GETLK, libc::F_WRLCK, SHARED_BYTES)
        .is_some_and(|it| it != libc::F_UNLCK)
    {
        return Ok(true);
    }
    // SAFETY: both commands take an integer.
    let set =
        |command: i32, value: i32| unsafe { libc::fcntl(file.as_raw_fd(), command, value) } == 0;
    // Only the sole user of a file gets a write lease. The signal that breaks it must be a harmless one.
    let is_refused = !real::is_shared(database)
        && set(F_SETSIG, libc::SIGURG)
        && !set(libc::F_SETLEASE, libc::F_WRLCK);
    Ok(is_refused && io::Error::last_os_error().kind() == io::ErrorKind::WouldBlock)
}

/// Takes or tests a lock, and returns the kind of lock that the kernel answers with.
#[expect(unsafe_code, reason = "no dependency locks a range of bytes")]
fn lock(file: &File, command: i32, kind: i32, (l_start, l_len): (i64, i64)) -> Option<i32> {
    let mut lock = libc::flock {
        l_type: kind as i16,
        l_whence: libc::SEEK_SET as i16,
        l_start,
        l_len,
        l_pid: 0,
    };
    // SAFETY: the call reads and writes only `lock`.
    let answer = unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) };
    (answer == 0).then_some(lock.l_type.into())
}

/// Opens an existing database without trusting its schema, which a command may have written.
fn connect(database: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE
        | OpenFlags::SQLITE_OPEN_NOFOLLOW
        | OpenFlags::SQLITE_OPEN_URI;
    let connection = Connection::open_with_flags(database, flags)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
    for feature in [
        DbConfig::SQLITE_DBCONFIG_TRUSTED_SCHEMA,
        DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER,
        DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY,
    ] {
        connection.set_db_config(feature, false)?;
    }
    Ok(connection)
}

/// Has SQLite apply the logs of a closed database, as the next program to open it would. It is then one file.
pub(crate) fn recover(database: &Path, synchronous: bool) -> io::Result<()> {
    let ([_, journal], mut end) = (logs_of(database), [0; JOURNAL_MAGIC.len()]);
    // Such a journal names another file, which SQLite would delete.
    if let Ok(journal) = real::open(&journal)
        && let Some(at) = journal.metadata()?.len().checked_sub(end.len() as u64)
        && journal.read_exact_at(&mut end, at).is_ok()
        && end == JOURNAL_MAGIC
    {
        return Err(io::Error::other(
            "it is in a transaction over several databases",
        ));
    }
    let recovered = connect(database).and_then(|connection| {
        connection.pragma_update(None, "synchronous", synchronous)?;
        connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()))
    });
    recovered.map_err(io::Error::other)?;
    match has_log(database) {
        true => Err(io::Error::other("its log could not be applied")),
        false => Ok(()),
    }
}
