//! Keeps the blobs of an export for a while after it has ended.
//!
//! A backup reads the rows in one request and the blobs that it lacks in a second, and an
//! interrupted export is resumed in the same way. Nothing is pinned between the two requests.

use std::collections::BTreeMap;
use std::time::Duration;

use nexus_kernel::Revision;
use parking_lot::Mutex;
use tokio::time::Instant;

const KEPT_FOR: Duration = Duration::from_mins(5);

/// The revisions that were exported, each with the time at which its last export ended.
#[derive(Default)]
pub(super) struct RecentExports(Mutex<BTreeMap<Revision, Instant>>);

impl RecentExports {
    pub(super) fn ended(&self, revision: Revision) {
        let mut exports = self.0.lock();
        exports.retain(|_, ended| ended.elapsed() < KEPT_FOR);
        exports.insert(revision, Instant::now());
    }

    /// Returns the oldest revision whose export may still be continued.
    pub(super) fn oldest(&self) -> Option<Revision> {
        let exports = self.0.lock();
        let recent = exports.iter().find(|(_, ended)| ended.elapsed() < KEPT_FOR);
        recent.map(|(revision, _)| *revision)
    }
}
