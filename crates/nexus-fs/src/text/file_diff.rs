//! Finds the two states of files that a diff compares.

use bytes::Bytes;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;

use crate::caller::LEADS_TO;
use crate::caller::ReadKind;
use crate::history::versions::VersionAt;
use crate::path;
use crate::records::InodeRecord;
use crate::session::Session;
use crate::text::comparer::{Comparer, DiffSide, no_difference};
use crate::types::{At, Stat};

pub use nexus_api::{BinaryDiff, DiffMode};

/// The maximum size of a content that can be compared, in bytes.
pub const DIFF_BYTES_MAX: u64 = 16 << 20;

/// The difference between two file contents.
#[derive(Clone, Debug, PartialEq)]
pub struct FileDiff {
    /// The attributes of the old file, or `None` if it did not exist.
    pub old: Option<Stat>,
    /// The attributes of the new file, or `None` if it does not exist.
    pub new: Option<Stat>,
    /// Whether the contents differ.
    pub differs: bool,
    /// The diff in the requested format. It is empty if the contents are equal or only a summary
    /// was requested. For binary contents it is one line that states that they differ.
    pub text: String,
    /// The number of lines added.
    pub added: u64,
    /// The number of lines removed.
    pub removed: u64,
    /// Set if a content is not UTF-8 text, or is too large to compare as text.
    pub binary: Option<BinaryDiff>,
}

#[compile_once]
impl Session {
    /// Returns the unified diff between two states of a file. For a binary file it returns one line
    /// that states that the contents differ.
    ///
    /// # Errors
    ///
    /// The same as [`diff_files`](Self::diff_files).
    pub async fn diff(&self, path: &str, from: VersionAt, to: VersionAt) -> Result<String> {
        let diff = self.diff_files((path, from), (path, to), DiffMode::Unified);
        Ok(diff.await?.text)
    }

    /// Compares two files, or two states of one file. A file that exists on only one side is
    /// compared with an empty file.
    ///
    /// # Errors
    ///
    /// `NotFound` if a version does not exist or neither side exists. `WrongType` for a directory.
    /// `LimitExceeded` for a content larger than [`DIFF_BYTES_MAX`], unless only a summary is
    /// requested. Otherwise the same as [`read`](Self::read).
    pub async fn diff_files(
        &self,
        old: (&str, VersionAt),
        new: (&str, VersionAt),
        mode: DiffMode,
    ) -> Result<FileDiff> {
        let (diff, [old, new]) = self
            .compare_states(Comparer::default(), [old, new], mode)
            .await?;
        Ok(FileDiff {
            old,
            new,
            differs: diff.differs,
            text: diff.text,
            added: diff.added,
            removed: diff.removed,
            binary: diff.binary,
        })
    }

    /// Works like [`diff_files`](Self::diff_files), and also compares the text of documents and of
    /// files that are not UTF-8.
    ///
    /// # Errors
    ///
    /// The same as [`diff_files`](Self::diff_files). A damaged document is not an error, but a note.
    pub async fn diff_readably(
        &self,
        old: (&str, VersionAt),
        new: (&str, VersionAt),
        mode: DiffMode,
    ) -> Result<nexus_api::FileDiff> {
        let compared = self.compare_states(self.comparer(), [old, new], mode);
        Ok(compared.await?.0)
    }

    async fn compare_states(
        &self,
        comparer: Comparer,
        states: [(&str, VersionAt); 2],
        mode: DiffMode,
    ) -> Result<(nexus_api::FileDiff, [Option<Stat>; 2])> {
        let sides = [self.side(&states[0]).await?, self.side(&states[1]).await?];
        let stats = sides
            .each_ref()
            .map(|side| side.as_ref().map(|it| it.stat.clone()));
        let load = |side: usize| self.content_of(sides[side].as_ref());
        let diff = comparer.files(states, stats.clone(), mode, load).await?;
        Ok((diff, stats))
    }

    /// Looks up one side of the comparison. Returns `None` if the path did not exist at that point.
    async fn side(&self, (path, at): &(&str, VersionAt)) -> Result<Option<Side>> {
        match at {
            VersionAt::Version(version) => {
                let (ino, state) = self.version_to_read(path, *version, ReadKind::Diff).await?;
                let stat = state.record.stat(ino, state.since)?;
                let record = state.record;
                Ok(Some(Side { stat, record }))
            }
            VersionAt::At(at) => match self.file(path, at.clone(), ReadKind::Diff).await {
                Ok((stat, inode)) => Ok(Some(Side {
                    stat,
                    record: inode.record.clone(),
                })),
                Err(error) if FileDiff::is_absence(&error) => Ok(None),
                Err(error) => Err(error),
            },
        }
    }

    async fn content_of(&self, side: Option<&Side>) -> Result<Bytes> {
        match side {
            Some(Side { stat, record }) => self.zone.tree.content.bytes(record, 0..stat.size).await,
            None => Ok(Bytes::new()),
        }
    }
}

/// One side of a comparison.
struct Side {
    stat: Stat,
    record: InodeRecord,
}

impl FileDiff {
    /// Returns whether the failure of a read means that one side has no file.
    #[doc(hidden)]
    #[must_use]
    pub fn is_absence(error: &Error) -> bool {
        error.kind() == Kind::NotFound
            && error.fact("path").is_some()
            && error.fact(LEADS_TO).is_none()
    }
}

impl Comparer {
    /// Compares the old file, 0, with the new one, 1. `load` returns the content of one that exists.
    ///
    /// # Errors
    ///
    /// `NotFound` if neither exists, and the errors of [`contents`](Self::contents).
    pub async fn files<F: Future<Output = Result<Bytes>>>(
        &self,
        sides: [(&str, VersionAt); 2],
        stats: [Option<Stat>; 2],
        mode: DiffMode,
        load: impl Fn(usize) -> F,
    ) -> Result<nexus_api::FileDiff> {
        if stats.iter().all(Option::is_none) {
            return Err(nothing_to_compare(sides[1].0));
        }
        let sides = [0, 1].map(|side| DiffSide {
            path: sides[side].0,
            label: label(&sides[side]),
            size: stats[side].as_ref().map(|it| it.size),
        });
        let [old, new] = stats;
        let mut diff = match old.as_ref().map(|it| it.etag) == new.as_ref().map(|it| it.etag) {
            true => no_difference(),
            false => self.contents(sides, mode, load).await?,
        };
        (diff.old, diff.new) = (old.map(Into::into), new.map(Into::into));
        Ok(diff)
    }
}

fn label((path, at): &(&str, VersionAt)) -> String {
    match at {
        VersionAt::Version(version) => format!("{path}@v{version}"),
        VersionAt::At(At::Latest | At::AtLeast(_)) => (*path).to_owned(),
        VersionAt::At(at) => format!("{path}@{at}"),
    }
}

fn nothing_to_compare(path: &str) -> Error {
    Error::not_found("the file does not exist on either side of the comparison")
        .with("path", path::shown(path))
}
