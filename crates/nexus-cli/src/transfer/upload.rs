//! Uploads a local file or folder to the node.

use std::path::{Path, PathBuf};

use nexus_client::{Client, Result};
use tokio::sync::mpsc;

use super::common::Summary;
use super::disk::{DiskEntry, DiskKind, Next, walk};
use super::exclusions::{Exclusions, Filter};
use super::prepare::{Attributes, Source};
use super::progress::Progress;
use super::tasks::{blocking, resume_panic};
use super::tree_writer::TreeWriter;
use crate::report::warn;

/// The number of entries that the walk may be ahead of the upload.
const AHEAD: usize = 1024;

/// Copies a file or a folder to `to`, an absolute path.
pub(crate) async fn upload(
    client: Client,
    from: &Path,
    to: &str,
    exclusions: &Exclusions,
    watch: bool,
) -> Result<Summary> {
    let mut filter = Filter::new(exclusions, from)?;
    let bytes = total(from.to_owned(), exclusions, watch).await?;
    let progress = Progress::bar(watch, bytes);
    let mut writer = TreeWriter::new(client, to, progress.clone());
    let (ahead, mut entries) = mpsc::channel(AHEAD);
    let top = from.to_owned();
    let walking = tokio::task::spawn_blocking(move || {
        walk(
            &top,
            &mut |path, is_directory| filter.admits(path, is_directory),
            &mut |entry| match ahead.blocking_send(entry) {
                Ok(()) => Next::Go,
                Err(_) => Next::Stop,
            },
        )
        .map(|()| filter)
    });
    while let Some(entry) = entries.recv().await {
        add(&mut writer, entry, &progress).await?;
    }
    let filter = walking
        .await
        .unwrap_or_else(|failure| resume_panic(failure))?;
    let summary = writer.finish().await;
    progress.end();
    filter.report();
    summary
}

async fn add(writer: &mut TreeWriter, entry: DiskEntry, progress: &Progress) -> Result<()> {
    let DiskEntry {
        relative,
        path,
        kind,
        size,
        mode,
        modified,
    } = entry;
    let attributes = Attributes {
        mode,
        modified,
        ..Attributes::default()
    };
    match kind {
        DiskKind::Directory => writer.directory(&relative, attributes).await,
        DiskKind::File => {
            writer
                .file(&relative, size, attributes, Source::Disk(path))
                .await
        }
        DiskKind::Symlink { target } => writer.symlink(&relative, target).await,
        DiskKind::HardLink { first } => writer.hard_link(&relative, &first).await,
        DiskKind::LeftOut(why) => {
            progress.aside(|| warn(&format!("left out {}: {why}", path.display())));
            writer.leave_out();
            Ok(())
        }
    }
}

/// Returns the total size of the files to copy, or 0 if no progress bar is shown.
async fn total(top: PathBuf, exclusions: &Exclusions, watch: bool) -> Result<u64> {
    if !watch {
        return Ok(0);
    }
    let mut filter = Filter::new(exclusions, &top)?;
    blocking(move || {
        let mut bytes = 0;
        walk(
            &top,
            &mut |path, is_directory| filter.admits(path, is_directory),
            &mut |entry| {
                if entry.kind == DiskKind::File {
                    bytes += entry.size;
                }
                Next::Go
            },
        )
        .map(|()| bytes)
    })
    .await
}
