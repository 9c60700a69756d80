//! Handles callers of `sync`, which wait until everything visible to them is durable. They share
//! the next flush. That flush does not hold the committer's lock, so relaxed commits continue while
//! they wait.

use std::time::Instant;

use nexus_kernel::{Error, Revision};

use super::Committer;
use crate::queue::{Request, Waiting};

/// A waiting caller of `sync`, and the revision that was visible when it called.
pub(super) struct Syncing {
    visible: Revision,
    waiting: Waiting,
}

impl Committer {
    /// Queues a `sync` request, which completes when everything visible now is durable.
    pub(super) fn wait_for_flush(&mut self, waiting: Waiting) {
        let visible = self.visible;
        self.syncing.push_back(Syncing { visible, waiting });
        self.answer_synced();
        self.flush_for_syncing();
    }

    /// Responds to the `sync` requests whose revisions are now durable.
    pub(super) fn answer_synced(&mut self) {
        let durable = self.durable;
        while let Some(synced) = self.syncing.pop_front_if(|next| next.visible <= durable) {
            synced.waiting.request.synced(durable);
        }
    }

    /// Schedules an immediate flush if any `sync` request is waiting.
    pub(super) fn flush_for_syncing(&mut self) {
        if !self.syncing.is_empty() {
            self.flush_at = Some(Instant::now());
            self.queue.set_flush_at(self.flush_at);
        }
    }

    /// Fails every waiting `sync` request with `error`.
    pub(super) fn refuse_syncing(&mut self, error: impl Fn() -> Error) {
        for failed in self.syncing.drain(..) {
            failed.waiting.request.refuse(error());
        }
    }
}

impl Request {
    /// Responds to a `sync` request. It does not matter if the caller has stopped waiting.
    fn synced(self, durable: Revision) {
        if let Self::Sync(answer) = self {
            drop(answer.send(Ok(durable)));
        }
    }
}
