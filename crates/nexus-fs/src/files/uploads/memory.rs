//! The in-memory state of a zone's uploads.

use std::sync::OnceLock;
use std::time::Duration;

use super::locks::UploadLocks;

#[derive(Default)]
pub(crate) struct UploadsInMemory {
    /// Gives one request at a time access to each upload.
    pub(super) locks: UploadLocks,
    /// How long an upload may receive nothing, if that differs from the default.
    pub age_max: OnceLock<Duration>,
}
