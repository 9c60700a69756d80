//! The `.part` file that a zone export writes to, and from which an interrupted export resumes.

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};

use futures::stream::{self, BoxStream, StreamExt};
use nexus_archive::{BlobName, Block, Progress as Archived, Reader, blob_named_by};
use nexus_client::{ByteStream, Result};
use tokio::fs::File;
use tokio::io::{AsyncSeekExt, AsyncWriteExt, BufReader};

use super::{cannot, open};
use crate::transfer::Progress;
use crate::{os, report};

/// A partial archive. It is renamed to the archive's name once it is complete.
pub(super) struct Part {
    pub(super) path: PathBuf,
    file: File,
}

/// How much of the archive a partial file contains.
pub(super) enum Found {
    /// Nothing that can be resumed. If rows are missing, a new export would have different rows.
    Nothing,
    /// All rows, and the blobs up to the given progress.
    Rows(Archived),
    /// The complete archive.
    Whole(Archived),
}

impl Part {
    pub(super) fn path_of(archive: &Path) -> PathBuf {
        let mut name = archive.as_os_str().to_owned();
        name.push(".part");
        name.into()
    }

    pub(super) async fn open(path: PathBuf) -> Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).truncate(false);
        // An archive contains all users' files and may contain secrets, so only its owner may read it.
        let file = os::open_private(&path, &mut options);
        let file = file.map_err(|error| cannot("could not write the archive", &path, &error))?;
        // A file that already existed still has its old mode, so set the mode explicitly.
        if let Err(error) = os::make_private(&file, &path) {
            report::warn(&format!(
                "others may be able to read {}: {error}",
                path.display()
            ));
        }
        let file = File::from_std(file);
        Ok(Self { path, file })
    }

    /// Reads the partial file up to its first missing or damaged block.
    pub(super) async fn inspect(&self) -> Result<Found> {
        let Ok(mut reader) = Reader::begin(open(&self.path).await?).await else {
            return Ok(Found::Nothing);
        };
        let mut good = *reader.progress();
        loop {
            match reader.next().await {
                Ok(Some(_)) if reader.missing().is_empty() => good = *reader.progress(),
                Ok(None) => return Ok(Found::Whole(good)),
                // Resume before any missing blobs, so that the node retries them and lists their
                // files.
                _ if good.has_all_rows => return Ok(Found::Rows(good)),
                _ => return Ok(Found::Nothing),
            }
        }
    }

    /// Returns, in order, the names of the blobs that the rows refer to and the file does not
    /// contain yet.
    pub(super) async fn wanted(&self, found: &Archived) -> Result<BoxStream<'static, BlobName>> {
        let reader = Reader::begin(open(&self.path).await?).await?;
        let there = usize::try_from(found.blobs).unwrap_or(usize::MAX);
        let names = stream::unfold(reader, next_names).flat_map(stream::iter);
        Ok(names.skip(there).boxed())
    }

    /// Truncates the file to `after` bytes, and appends `body`.
    pub(super) async fn write(
        &mut self,
        after: u64,
        mut body: ByteStream,
        bar: &Progress,
    ) -> Result<()> {
        let path = &self.path;
        let failed = |error| cannot("could not write the archive", path, &error);
        self.file.set_len(after).await.map_err(failed)?;
        self.file
            .seek(std::io::SeekFrom::Start(after))
            .await
            .map_err(failed)?;
        let mut written = after;
        while let Some(piece) = body.next().await {
            let piece = match piece {
                Ok(piece) => piece,
                Err(error) => {
                    // Flush what has arrived, so that the export can be resumed from it.
                    self.file.flush().await.map_err(failed)?;
                    return Err(error.with("part", path.display()));
                }
            };
            self.file.write_all(&piece).await.map_err(failed)?;
            written += piece.len() as u64;
            bar.say(&crate::format::size(written));
        }
        self.file.flush().await.map_err(failed)?;
        self.file.sync_all().await.map_err(failed)
    }
}

/// Returns the blob names in the next block of rows, or `None` after the last block.
async fn next_names(
    mut reader: Reader<BufReader<File>>,
) -> Option<(Vec<BlobName>, Reader<BufReader<File>>)> {
    match reader.next().await {
        Ok(Some(Block::Rows(rows))) => {
            let names = rows
                .iter()
                .filter_map(|row| blob_named_by(row).ok().flatten());
            Some((names.collect(), reader))
        }
        // Stopping on an error is safe: the node counts the names, and does not complete the
        // archive if any are missing.
        _ => None,
    }
}
