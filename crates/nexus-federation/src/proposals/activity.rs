//! Tracks the requests of a proposal's author, and when their changes are to be announced.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::RwLock;
use tokio::time::Instant;

/// What the author of a proposal is doing.
#[derive(Default)]
pub(super) struct Activity {
    /// Each request that may change the proposal holds this for reading.
    pub requests: Arc<RwLock<()>>,
    pub announcement: Mutex<Announcement>,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Announcement {
    /// The zone was just opened, or an attempt has failed. The next sweep examines the proposal.
    #[default]
    Unknown,
    /// A task examines the proposal at this time.
    Due(Instant),
    Made,
}

impl Activity {
    /// Returns when the announcement is due, unless that time has come.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let mut announcement = self.announcement.lock();
        match *announcement {
            Announcement::Due(due) if due > Instant::now() => return Some(due),
            _ => *announcement = Announcement::Unknown,
        }
        None
    }

    /// Changes the state, unless a request has done so first. Returns whether it was changed.
    pub(super) fn exchange(&self, from: Announcement, to: Announcement) -> bool {
        let mut announcement = self.announcement.lock();
        let is_expected = *announcement == from;
        if is_expected {
            *announcement = to;
        }
        is_expected
    }
}
