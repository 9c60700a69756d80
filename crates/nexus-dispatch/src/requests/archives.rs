//! Requests that export and import the archive of a whole zone.

use futures::stream::BoxStream;
use nexus_api::{ImportZone, RestoreReport};
use nexus_archive::{BlobName, Progress};
use nexus_kernel::{ByteStream, Result};

use super::requests;

requests! {
    ExportArchive => ByteStream: "export_archive", Admin [Zone; Stays];
    ImportArchive => RestoreReport: "import_archive", Admin [Zone; Stays];
}

/// Streams the archive of the caller's zone.
pub enum ExportArchive {
    /// Exports the whole archive.
    Whole {
        /// Include the zone's settings, among them the hashes of its keys.
        secrets: bool,
        /// The cut whose state to export, instead of the current state.
        cut: Option<String>,
    },
    /// Resumes an interrupted export, and sends only the named blobs.
    Rest(Progress, BoxStream<'static, Result<Vec<BlobName>>>),
}

/// Creates or replaces a zone from an archive, or only checks the archive.
pub struct ImportArchive(pub ImportZone, pub ByteStream);
