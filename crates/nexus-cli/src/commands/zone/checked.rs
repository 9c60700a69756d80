//! Verifies a zone archive by reading all of it, and reports its contents and any missing blobs.

use std::path::Path;

use nexus_archive::{DamagedFile, Header, Progress as Archived, Reader};
use nexus_client::Result;
use serde_json::json;
use tokio::io::AsyncRead;

use super::open;
use crate::app::App;
use crate::exit::Exit;
use crate::transfer::Progress;
use crate::{format, report};

/// The result of verifying an archive.
pub(super) struct Checked {
    header: Header,
    archived: Archived,
    missing_blobs: u64,
    damaged_files: Vec<DamagedFile>,
}

impl Checked {
    pub(super) async fn read(path: &Path, watch: bool) -> Result<Self> {
        let input = open(path).await?;
        let len = tokio::fs::metadata(path).await.map_or(0, |file| file.len());
        Self::read_from(input, Progress::bar(watch, len)).await
    }

    pub(super) async fn read_from(input: impl AsyncRead + Unpin, bar: Progress) -> Result<Self> {
        let mut reader = Reader::begin(input).await?;
        let (mut before, mut missing_blobs, mut damaged_files) = (0, 0, Vec::new());
        while reader.next().await?.is_some() {
            missing_blobs += reader.missing().len() as u64;
            damaged_files.extend_from_slice(reader.damaged_files());
            let bytes = reader.progress().bytes;
            bar.advance(bytes - before);
            before = bytes;
        }
        bar.end();
        Ok(Self {
            header: reader.header().clone(),
            archived: *reader.progress(),
            missing_blobs,
            damaged_files,
        })
    }

    pub(super) fn is_complete(&self) -> bool {
        self.missing_blobs == 0
    }

    /// If blobs are missing, lists the affected files on standard error and sets the exit status to
    /// 8.
    pub(super) fn report_damage(&self, app: &mut App) {
        if self.is_complete() {
            return;
        }
        app.exit = Exit::Corrupt;
        for file in &self.damaged_files {
            report::warn(&format!("damaged, and not in the archive: {file}"));
        }
        report::warn(&format!(
            "the archive lacks {} that the node could not read. Everything else is in it and can be imported; restore the damaged files from an earlier backup",
            format::count(self.missing_blobs, "blob")
        ));
    }

    pub(super) fn show(&self, app: &mut App, file: &Path, resumed_after: u64) -> Result<()> {
        let (header, archived) = (&self.header, &self.archived);
        let blobs = archived.blobs - self.missing_blobs;
        self.report_damage(app);
        app.out.show(
            || {
                let damaged = self.damaged_files.iter().map(|file| {
                    json!({"path": file.path, "version": file.version, "current": file.is_current})
                });
                json!({
                    "file": file.display().to_string(),
                    "zone": header.zone,
                    "revision": archived.revision.0,
                    "secrets": header.secrets,
                    "rows": archived.rows,
                    "blobs": blobs,
                    "blob_bytes": archived.blob_bytes,
                    "missing_blobs": self.missing_blobs,
                    "damaged_files": damaged.collect::<Vec<_>>(),
                    "bytes": archived.bytes,
                    "hash": archived.chain.to_string(),
                    "resumed_after_bytes": resumed_after,
                })
            },
            |_| {
                let rows = format::count(archived.rows, "row");
                let blobs = format::count(blobs, "blob");
                let size = format::size(archived.bytes);
                let (zone, revision) = (&header.zone, archived.revision);
                let file = file.display();
                format!("{file}: zone {zone} at r{revision}, {rows}, {blobs}, {size}")
            },
        )
    }
}
