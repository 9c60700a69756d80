//! Compares two file contents by lines, by words, or as a summary.

use bytes::Bytes;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;

use crate::caller::LEADS_TO;
use crate::caller::ReadKind;
use crate::compute::compute;
use crate::history::versions::VersionAt;
use crate::path;
use crate::records::InodeRecord;
use crate::session::Session;
use crate::text::edit::LineDiff;
use crate::types::{At, Stat};

pub use nexus_api::{BinaryDiff, DiffMode};

/// The maximum size of a content that can be compared, in bytes.
pub const DIFF_BYTES_MAX: u64 = 16 << 20;
/// The label of a side on which the file does not exist.
const NOTHING: &str = "/dev/null";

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
        let sides = [self.side(&old).await?, self.side(&new).await?];
        let stats = sides
            .each_ref()
            .map(|side| side.as_ref().map(|it| it.stat.clone()));
        let load = |side: usize| self.content_of(sides[side].as_ref());
        FileDiff::between([old, new], stats, mode, load).await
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

    /// Compares the old side, 0, with the new one, 1. `load` returns the content of a side.
    #[doc(hidden)]
    pub async fn between<F: Future<Output = Result<Bytes>>>(
        sides: [(&str, VersionAt); 2],
        [old, new]: [Option<Stat>; 2],
        mode: DiffMode,
        load: impl Fn(usize) -> F,
    ) -> Result<Self> {
        if old.is_none() && new.is_none() {
            return Err(nothing_to_compare(sides[1].0));
        }
        let size = old
            .iter()
            .chain(&new)
            .map(|stat| stat.size)
            .fold(0, u64::saturating_add);
        let mut diff = Self {
            differs: old.as_ref().map(|it| it.etag) != new.as_ref().map(|it| it.etag),
            old,
            new,
            text: String::new(),
            added: 0,
            removed: 0,
            binary: None,
        };
        if !diff.differs {
            return Ok(diff);
        }
        if let Some(size) = diff.too_large() {
            if mode != DiffMode::Summary {
                return Err(Error::limit(
                    "cannot compare a file larger than 16 MiB; request a summary instead",
                )
                .with("size", size));
            }
            diff.binary = Some(BinaryDiff::default());
            return Ok(diff);
        }
        let both = || async { Ok([load(0).await?, load(1).await?]) };
        let (contents, _reserved) = crate::resources::load_to_compare(size, both).await?;
        // Two zones may use different hash algorithms.
        diff.differs = contents[0] != contents[1] || diff.old.is_none() || diff.new.is_none();
        if !diff.differs {
            return Ok(diff);
        }
        let names = [label(&sides[0], &diff.old), label(&sides[1], &diff.new)];
        compute(move || {
            diff.tell(&contents, &names, mode);
            diff
        })
        .await
    }

    fn too_large(&self) -> Option<u64> {
        let sizes = [&self.old, &self.new].map(|stat| stat.as_ref().map_or(0, |stat| stat.size));
        sizes.into_iter().find(|size| *size > DIFF_BYTES_MAX)
    }

    fn tell(&mut self, [old, new]: &[Bytes; 2], names: &[String; 2], mode: DiffMode) {
        let names = [&*names[0], &*names[1]];
        let (Ok(old_text), Ok(new_text)) = (std::str::from_utf8(old), std::str::from_utf8(new))
        else {
            self.binary = Some(same_ends(old, new));
            if mode != DiffMode::Summary {
                let [old, new] = names.map(|name| name.escape_debug().to_string());
                self.text = format!("Binary files {old} and {new} differ\n");
            }
            return;
        };
        let lines = LineDiff::new(old_text, new_text);
        (self.added, self.removed) = lines.counts();
        self.text = match mode {
            DiffMode::Unified => lines.unified(names),
            DiffMode::Words => lines.by_words(names),
            DiffMode::Summary => String::new(),
        };
    }
}

/// Measures the common prefix and suffix of two contents.
fn same_ends(old: &[u8], new: &[u8]) -> BinaryDiff {
    let same = |(a, b): &(&u8, &u8)| a == b;
    let prefix = old.iter().zip(new).take_while(same).count();
    let (old, new) = (old[prefix..].iter().rev(), new[prefix..].iter().rev());
    let suffix = old.zip(new).take_while(same).count();
    BinaryDiff {
        common_prefix: Some(prefix as u64),
        common_suffix: Some(suffix as u64),
    }
}

fn label((path, at): &(&str, VersionAt), stat: &Option<Stat>) -> String {
    match at {
        _ if stat.is_none() => NOTHING.to_owned(),
        VersionAt::Version(version) => format!("{path}@v{version}"),
        VersionAt::At(At::Latest | At::AtLeast(_)) => (*path).to_owned(),
        VersionAt::At(at) => format!("{path}@{at}"),
    }
}

fn nothing_to_compare(path: &str) -> Error {
    Error::not_found("the file does not exist on either side of the comparison")
        .with("path", path::shown(path))
}

#[cfg(test)]
mod tests;
