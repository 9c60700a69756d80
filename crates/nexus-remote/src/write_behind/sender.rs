//! Sends the queued changes in batches, and keeps what the node has refused for `fsync` to report.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};
use nexus_types::{DeferredAction, DeferredChange, Ino};
use tokio::time::Instant;

use super::outbox::{Batch, affected};
use super::state::{Behind, State};
use crate::retry::with_retries;
use crate::volume::RemoteVolume;

/// How long changes are collected for a batch if nobody waits for them.
const GATHER_FOR: Duration = Duration::from_millis(5);

/// How long every `fsync` of a directory fails after a refusal. One failure would not be enough,
/// because it might go to another program than the one whose changes were lost.
const DIRECTORIES_FAIL_FOR: Duration = Duration::from_mins(1);
/// The maximum number of files that are remembered as incomplete.
const INCOMPLETE_MAX: usize = 1 << 16;

/// The refusals of deferred changes.
#[derive(Default)]
pub(super) struct Refusals {
    count: u64,
    /// The last refusal, and when it came.
    last: Option<(Error, Instant)>,
    /// Whether an `fsync` of a directory has reported the last refusal.
    is_reported: bool,
    /// The files that lack a change, until an `fsync` of the file has reported that.
    incomplete: HashSet<Ino>,
}

impl Refusals {
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Fails if a change to a file was refused, or any change after the first `seen` refusals.
    pub(super) fn report_to_file(&mut self, ino: Ino, seen: &mut u64) -> Result<()> {
        let has_news = std::mem::replace(seen, self.count) < self.count;
        let is_affected = self.incomplete.remove(&ino) || has_news;
        match &self.last {
            Some((cause, _)) if is_affected => Err(late(cause)),
            _ => Ok(()),
        }
    }

    /// Fails if a change was refused lately, or if no directory has reported that yet.
    pub(super) fn report_to_directory(&mut self) -> Result<()> {
        let was_reported = std::mem::replace(&mut self.is_reported, true);
        match &self.last {
            Some((cause, at)) if !was_reported || at.elapsed() < DIRECTORIES_FAIL_FOR => {
                Err(late(cause))
            }
            _ => Ok(()),
        }
    }

    fn add(&mut self, error: Error, lost: &[DeferredChange]) {
        let room = INCOMPLETE_MAX - self.incomplete.len();
        self.incomplete
            .extend(lost.iter().take(room).map(|change| change.ino));
        self.count += 1;
        (self.last, self.is_reported) = (Some((error, Instant::now())), false);
    }
}

impl Behind {
    /// Sends batches until the outbox is empty.
    pub(super) async fn send(self: Arc<Self>) {
        loop {
            if !self.state.lock().outbox.is_full() {
                _ = tokio::time::timeout(GATHER_FOR, self.hurry.notified()).await;
            }
            let batch = {
                let mut state = self.state.lock();
                let batch = state.outbox.begin_batch();
                state.is_sending = batch.is_some();
                batch
            };
            let Some(batch) = batch else { return };
            let sent = apply(&self.remote.for_caller(&batch.by), &batch).await;
            // The node does not recall a mount's own changes from its directory cache.
            let inos = batch.changes.iter().flat_map(affected);
            self.remote.cache().recall(inos);
            let mut state = self.state.lock();
            match sent {
                Ok(()) => state.outbox.applied(u64::MAX),
                Err(error) => state.refused(error),
            }
            self.done.send_replace(state.outbox.done());
        }
    }
}

async fn apply(by: &RemoteVolume, batch: &Batch) -> Result<()> {
    let inodes = by.inodes();
    let apply = |_| {
        let (changes, versions) = (batch.changes.clone(), batch.versions.clone());
        inodes.apply_deferred_expecting(batch.reservation, batch.after, changes, versions)
    };
    with_retries(by.shared().patience, apply).await
}

impl State {
    /// Discards what cannot be applied after an error, and stops deferring changes.
    fn refused(&mut self, error: Error) {
        let sequence = error.fact("sequence").and_then(|text| text.parse().ok());
        let lost = match sequence.filter(|_| error.kind() != Kind::Unavailable) {
            Some(sequence) => {
                self.outbox.applied(sequence);
                self.outbox.discard_oldest()
            }
            None => self.outbox.discard(|_| true),
        };
        tracing::error!(
            %error,
            changes = lost.len(),
            first = lost.first().map(describe),
            "the node did not apply changes that programs were already told of; they are lost, and fsync reports that"
        );
        self.refusals.add(error, &lost);
        self.lease.pause();
        self.end_lease();
    }
}

fn describe(change: &DeferredChange) -> String {
    match &change.action {
        DeferredAction::Make { at, .. } => format!("creating {:?}", at.1),
        DeferredAction::Remove { at, .. } => format!("removing {:?}", at.1),
        DeferredAction::Rename { from, to, .. } => format!("renaming {:?} to {:?}", from.1, to.1),
        DeferredAction::Fill(_) => format!("writing inode {}", change.ino),
        DeferredAction::SetAttributes(_) => format!("changing inode {}", change.ino),
    }
}

/// Returns the error with which a refusal is reported later. It keeps the kinds that tell a program
/// about its rights or its space.
pub(super) fn late(cause: &Error) -> Error {
    let kind = match cause.kind() {
        kind @ (Kind::LimitExceeded | Kind::PermissionDenied | Kind::Unauthenticated) => kind,
        _ => Kind::Unavailable,
    };
    let message = format!("an earlier change was not stored: {}", cause.message());
    let facts = cause.context().iter();
    facts.fold(Error::new(kind, message), |error, (name, value)| {
        error.with(name, value)
    })
}
