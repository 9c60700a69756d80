//! Prints the progress and the final summary of `nexus-node import-zone`.

use std::io::{IsTerminal, Write};
use std::path::Path;

use nexus_fs::Imported;
use serde_json::json;

/// A progress line for an import, shown on the terminal.
pub(crate) struct Line {
    /// The size of the archive, or `None` if standard error is not a terminal.
    total: Option<u64>,
    percent: u64,
}

impl Line {
    pub(crate) fn new(archive: &Path) -> Self {
        let watched = std::io::stderr().is_terminal();
        let length = || archive.metadata().ok().map(|file| file.len());
        Self {
            total: watched.then(length).flatten().filter(|total| *total > 0),
            percent: 0,
        }
    }

    pub(crate) fn draw(&mut self, bytes: u64) {
        let Some(total) = self.total else { return };
        let percent = bytes.saturating_mul(100) / total;
        if percent > self.percent {
            self.percent = percent;
            // A failure to show progress must not stop the import.
            let _ = write!(std::io::stderr(), "\rimporting {percent:>3} %");
        }
    }

    /// Clears the progress line.
    pub(crate) fn end(&self) {
        if self.percent > 0 {
            let _ = write!(std::io::stderr(), "\r{:18}\r", "");
        }
    }
}

/// Formats the summary of a finished import.
pub(crate) fn text(imported: &Imported, as_json: bool) -> String {
    let Imported {
        header,
        progress,
        resumed_after_bytes,
        missing_blobs,
    } = imported;
    let blobs = progress.blobs - missing_blobs;
    if as_json {
        let value = json!({
            "zone": header.zone,
            "revision": progress.revision.0,
            "secrets": header.secrets,
            "rows": progress.rows,
            "blobs": blobs,
            "missing_blobs": missing_blobs,
            "blob_bytes": progress.blob_bytes,
            "bytes": progress.bytes,
            "hash": progress.chain.to_string(),
            "resumed_after_bytes": resumed_after_bytes,
        });
        return format!("{value}\n");
    }
    let missing = match missing_blobs {
        0 => String::new(),
        _ => format!("warning: damaged blobs that are missing from the archive: {missing_blobs}\n"),
    };
    format!(
        "imported zone {} at revision {}: {} rows, {blobs} blobs, {} bytes\n{missing}start a node on it, then check it with `nexus verify`\n",
        header.zone, progress.revision, progress.rows, progress.bytes
    )
}
