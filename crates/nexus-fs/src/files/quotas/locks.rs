//! The locks that let one request at a time change a zone's quotas, and one measure its storage.

use tokio::sync::Mutex;

#[derive(Default)]
pub(crate) struct QuotaLocks {
    pub(super) changing: Mutex<()>,
    pub(super) measuring: Mutex<()>,
}
