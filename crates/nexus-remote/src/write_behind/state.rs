//! The state that all callers of a [`WriteBehindVolume`](super::WriteBehindVolume) share.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use nexus_kernel::Timestamp;
use nexus_types::{DeferredAction, FileKind, Ino};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::draft::Draft;
use super::lease::Lease;
use super::outbox::Outbox;
use super::subtrees::{Deferred, Subtrees};
use crate::volume::RemoteVolume;

/// The leases are given up when the local copy has this many inodes.
pub(super) const INODES_MAX: usize = 1 << 17;
/// The most new files that are open without the node knowing. Each holds up to 1 MiB.
const DRAFTS_MAX: usize = 64;

#[derive(nexus_macros::SendSync)]
pub(super) struct Behind {
    /// The volume without a caller's session or program name.
    pub(super) remote: Arc<RemoteVolume>,
    pub(super) state: Mutex<State>,
    /// The sequence number up to which all changes have left the outbox.
    pub(super) done: watch::Sender<u64>,
    /// Tells the sender that somebody waits for it.
    pub(super) hurry: Notify,
    /// Held during the calls that obtain or release leases and reservations.
    pub(super) turn: tokio::sync::Mutex<()>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) lease: Lease,
    pub(super) subtrees: Subtrees,
    pub(super) outbox: Outbox,
    /// The new files that are open and that have not been handed over to the node.
    pub(super) drafts: HashMap<Ino, Arc<Draft>>,
    /// The new files that have not been opened yet.
    pub(super) unopened: HashSet<Ino>,
    pub(super) is_sending: bool,
}

impl Behind {
    pub(super) fn new(remote: Arc<RemoteVolume>) -> Arc<Self> {
        Arc::new(Self {
            remote,
            state: Mutex::default(),
            done: watch::Sender::new(0),
            hurry: Notify::new(),
            turn: tokio::sync::Mutex::default(),
        })
    }

    /// Makes a change to the local copy and queues it, if the copy has the inode `within`. `change`
    /// gets the time, and the number for a new inode. Returns `None` if the node must be asked.
    pub(super) async fn defer(
        self: &Arc<Self>,
        by: &RemoteVolume,
        within: Ino,
        change: impl FnOnce(&mut Subtrees, Timestamp, Ino) -> Option<Deferred> + Send,
    ) -> Option<Deferred> {
        self.state.lock().subtrees.stat(within)?;
        self.wait_until(|outbox| !outbox.is_full()).await;
        self.reserve().await;
        let mut guard = self.current();
        let state = &mut *guard;
        let (now, reservation) = (state.lease.now()?, state.lease.reservation.as_mut()?);
        let deferred = change(&mut state.subtrees, now, reservation.peek()?)?;
        let mut time = now;
        match &deferred.action {
            DeferredAction::Make { .. } => reservation.advance(),
            DeferredAction::Fill(_) => time = deferred.stat.as_ref().map_or(now, |it| it.modified),
            _ => {}
        }
        let sender = (by.caller(), reservation.first());
        let (action, version) = (deferred.action.clone(), deferred.removed_version);
        state
            .outbox
            .push(sender, deferred.ino, action, version, time);
        if let (DeferredAction::Make { .. }, Some(stat)) = (&deferred.action, &deferred.stat)
            && stat.kind == FileKind::File
        {
            state.unopened.insert(stat.ino);
        }
        state.lease.note_use();
        if !std::mem::replace(&mut state.is_sending, true) {
            tokio::spawn(Arc::clone(self).send());
        }
        if state.subtrees.len() >= INODES_MAX {
            state.end_lease();
        }
        Some(deferred)
    }

    /// Waits until the node has answered for all changes that are queued now.
    pub(super) async fn drain(&self) {
        let newest = self.state.lock().outbox.newest();
        self.wait_until(|outbox| outbox.done() >= newest).await;
    }

    /// Waits until the node has answered for the queued changes that affect an inode.
    pub(super) async fn wait_for(&self, ino: Ino) {
        let pending = self.state.lock().outbox.pending(ino);
        if let Some(pending) = pending {
            self.wait_until(|outbox| outbox.done() >= pending).await;
        }
    }

    async fn wait_until(&self, holds: impl Fn(&Outbox) -> bool + Send + Sync) {
        let mut done = self.done.subscribe();
        while !holds(&self.state.lock().outbox) {
            self.hurry.notify_one();
            // The sender of the channel is a field of `self`, so this cannot fail.
            _ = done.changed().await;
        }
    }

    /// Returns whether the node may lack something that has happened to an inode.
    pub(super) fn is_ahead_on(&self, ino: Ino) -> bool {
        let state = self.state.lock();
        state.subtrees.stat(ino).is_some()
            || state.drafts.contains_key(&ino)
            || state.outbox.pending(ino).is_some()
    }

    /// Lets the node catch up on an inode, so that it can be read there.
    pub(super) async fn settle(&self, ino: Ino) {
        if let Some(draft) = self.draft(ino) {
            draft.hand_over().await;
        }
        self.wait_for(ino).await;
    }

    /// Lets the node catch up on an inode, so that it can be changed there.
    pub(super) async fn hand_over(&self, ino: Ino) {
        self.state.lock().subtrees.forget_file(ino);
        self.settle(ino).await;
    }

    /// Awaits a call that changes an inode on the node or opens it for writing. Its directory may be
    /// leased during the call, with the attributes from before.
    pub(super) async fn on_node<T>(&self, ino: Ino, call: impl Future<Output = T> + Send) -> T {
        let result = call.await;
        self.state.lock().subtrees.forget_file(ino);
        result
    }

    pub(super) fn draft(&self, ino: Ino) -> Option<Arc<Draft>> {
        self.state.lock().drafts.get(&ino).cloned()
    }

    /// Notes that a file is opened. Returns a draft if `is_wanted` and this is its first open.
    pub(super) fn begin_draft(
        self: &Arc<Self>,
        by: &Arc<RemoteVolume>,
        ino: Ino,
        is_wanted: bool,
    ) -> Option<Arc<Draft>> {
        let mut state = self.state.lock();
        let is_new = state.unopened.remove(&ino) && state.subtrees.stat(ino).is_some();
        (is_new && is_wanted && state.drafts.len() < DRAFTS_MAX).then(|| {
            let draft = Arc::new(Draft::new(Arc::clone(self), Arc::clone(by), ino));
            state.drafts.insert(ino, Arc::clone(&draft));
            draft
        })
    }
}
