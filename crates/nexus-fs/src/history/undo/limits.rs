//! The limits on the size of an undo.

use nexus_api::NEEDS_JOB;
use nexus_kernel::{Error, Result};

/// The number of log records fetched at a time.
pub(super) const RECORDS: usize = 8;
/// The maximum number of changes, and the size of their paths, for one commit. More would not fit,
/// unless they all affect the same few files.
const COMMIT_MAX: (usize, usize) = (1_000_000, 128 << 20);
/// The same for a job, which holds its selection in memory.
const JOB_MAX: (usize, usize) = (20_000_000, 2 << 30);

/// What a selection is for.
#[derive(Clone, Copy)]
pub(super) enum Extent<'p> {
    /// One commit, in which these deleted directories cannot return whole.
    Commit(&'p [u64]),
    Job,
}

impl Extent<'_> {
    pub(super) fn check(self, changes: usize, bytes: usize) -> Result<()> {
        let (changes_max, bytes_max) = match self {
            Self::Commit(_) => COMMIT_MAX,
            Self::Job => JOB_MAX,
        };
        if changes <= changes_max && bytes <= bytes_max {
            return Ok(());
        }
        let error = match self {
            Self::Commit(_) => too_much(),
            Self::Job => {
                Error::limit("there are too many changes for one job; take one directory at a time")
            }
        };
        Err(error
            .with("changes_max", changes_max)
            .with("record_bytes_max", bytes_max))
    }
}

pub(super) const TOO_MUCH: &str = "this is too much to revert in one commit; use the command line or \
     set `allow_job`, which makes several commits";

pub(super) fn too_much() -> Error {
    Error::limit(TOO_MUCH).with(NEEDS_JOB, true)
}
