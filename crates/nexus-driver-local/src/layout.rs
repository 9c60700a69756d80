//! The names of the files in the store's folder. `journal/` holds the write-ahead log.
//!
//! ```text
//! LOCK                        held while the store is open
//! blobs/b/ab/abcdef,          the blob `b/ab/abcdef`
//! blobs/<200 bytes>+/<rest>,  a key component that is too long for one file name
//! staged/<id>                 a large blob before its checkpoint, or a temporary file
//! journal/<number>.log        a segment of the write-ahead log
//! journal/<number>.spare      a segment file that is kept for reuse
//! ```
//!
//! Keys cannot contain a comma or a plus sign, so the file for blob `a` never collides with the
//! directory for `a/b`.

use nexus_kernel::ObjectKey;

pub(crate) const BLOBS: &str = "blobs";
pub(crate) const STAGED: &str = "staged";
pub(crate) const JOURNAL: &str = "journal";

const BLOB_MARK: char = ',';
const CONTINUED_MARK: char = '+';
/// The longest part of a key component that is stored in one file name.
const PIECE_BYTES_MAX: usize = 200;

pub(crate) fn blob(key: &ObjectKey) -> String {
    let mut path = directory(key.as_str());
    path.push(BLOB_MARK);
    path
}

/// Returns the directory for the keys that begin with `folder` and a slash.
pub(crate) fn directory(folder: &str) -> String {
    let mut path = String::with_capacity(BLOBS.len() + folder.len() + 8);
    path.push_str(BLOBS);
    for segment in folder.split('/').filter(|segment| !segment.is_empty()) {
        path.push('/');
        let mut rest = segment;
        while rest.len() > PIECE_BYTES_MAX {
            let (piece, more) = rest.split_at(PIECE_BYTES_MAX);
            path.extend([piece, "+/"]);
            rest = more;
        }
        path.push_str(rest);
    }
    path
}

/// The part of a key that a name under `blobs/` represents.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NameMeaning<'a> {
    /// The last part of a key.
    Blob(&'a str),
    /// The start of a key component that continues in a subdirectory.
    Continued(&'a str),
    /// A key component, or the end of one, that is followed by a slash.
    Folder(&'a str),
}

/// Parses a name under `blobs/`. Returns `None` for names that this store does not create.
pub(crate) fn named(name: &str, is_dir: bool) -> Option<NameMeaning<'_>> {
    match (
        is_dir,
        name.strip_suffix(BLOB_MARK),
        name.strip_suffix(CONTINUED_MARK),
    ) {
        (false, Some(piece), _) => Some(NameMeaning::Blob(piece)),
        (true, _, Some(piece)) => Some(NameMeaning::Continued(piece)),
        (true, None, None) => Some(NameMeaning::Folder(name)),
        _ => None,
    }
}

pub(crate) fn staged(id: u64) -> String {
    format!("{STAGED}/{id:016x}")
}

/// Returns the path of a temporary file that is about to be renamed into place. No log record
/// refers to it.
pub(crate) fn half(counter: u64) -> String {
    format!("{STAGED}/half-{counter:016x}")
}

/// Parses the id from the name of a staged file.
pub(crate) fn staged_id(name: &str) -> Option<u64> {
    (name.len() == 16).then(|| u64::from_str_radix(name, 16).ok())?
}

pub(crate) fn log(number: u64) -> String {
    format!("{JOURNAL}/{number:016x}.log")
}

pub(crate) fn spare(number: u64) -> String {
    format!("{JOURNAL}/{number:016x}.spare")
}

/// A file in the directory of the write-ahead log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JournalFile {
    Log(u64),
    Spare(u64),
}

pub(crate) fn journal_file(name: &str) -> Option<JournalFile> {
    let (number, extension) = name.split_once('.')?;
    let number = u64::from_str_radix(number, 16).ok()?;
    match extension {
        "log" => Some(JournalFile::Log(number)),
        "spare" => Some(JournalFile::Spare(number)),
        _ => None,
    }
}
