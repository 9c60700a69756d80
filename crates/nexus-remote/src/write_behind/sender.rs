//! Sends the queued changes in batches, and keeps what the node has refused for `fsync` to report.

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};
use nexus_types::{DeferredAction, DeferredChange};

use super::outbox::{Batch, affected};
use super::state::{Behind, State};
use crate::losses::Losses;
use crate::retry::with_retries;
use crate::volume::RemoteVolume;

/// How long changes are collected for a batch if nobody waits for them.
const GATHER_FOR: Duration = Duration::from_millis(5);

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
                Err(error) => state.refused(error, &mut self.remote.shared().unsynced.losses()),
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
    fn refused(&mut self, error: Error, losses: &mut Losses) {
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
        losses.add(error, lost.iter().map(|change| change.ino));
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
