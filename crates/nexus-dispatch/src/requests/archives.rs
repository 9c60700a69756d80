//! Archives of whole zones.

use futures::stream::BoxStream;
use nexus_api::{ImportZone, RestoreReport};
use nexus_archive::{BlobName, Progress};
use nexus_kernel::{ByteStream, Result};

use super::requests;

requests! {
    ExportArchive => ByteStream: "export_archive", Admin [Zone];
    ImportArchive => RestoreReport: "import_archive", Admin [Zone];
}

/// Streams the archive of the caller's zone.
pub enum ExportArchive {
    /// All of it.
    Whole {
        /// Include the zone's settings, among them the hashes of its keys.
        secrets: bool,
    },
    /// The rest of an interrupted export: these blobs.
    Rest(Progress, BoxStream<'static, Result<Vec<BlobName>>>),
}

/// Makes a zone from an archive, replaces one, or only checks the archive.
pub struct ImportArchive(pub ImportZone, pub ByteStream);
