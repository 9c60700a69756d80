//! Answers a program that reads or changes the attributes of a new file before it closes it, as git
//! and tar do, or that reads what it has written, as assemblers do, without sending its bytes early.

use bytes::Bytes;
use nexus_kernel::{Result, Timestamp};
use nexus_types::{Ino, SetAttributes, Stat};

use super::{OpenFile, State};
use crate::node_clock::NodeClock;
use crate::retry::with_retries;

/// The times of a file that this volume has just created, by the node's clock.
pub(super) struct NewFileTimes {
    clock: NodeClock,
    /// When the file was last written, and whether a program was told so.
    written: Timestamp,
    is_shown: bool,
}

impl NewFileTimes {
    pub(super) fn note_write(&mut self) {
        self.written = self.clock.now();
        self.is_shown = false;
    }

    /// Returns the time that the node must give the writes.
    pub(super) fn shown(&self) -> Option<Timestamp> {
        self.is_shown.then_some(self.written)
    }
}

impl OpenFile {
    /// Notes that the node created the file at `created`, a moment ago.
    pub(crate) fn note_created(&self, created: Timestamp) {
        if let Ok(mut state) = self.state.try_lock() {
            state.times = Some(NewFileTimes {
                clock: NodeClock::starting_at(created),
                written: created,
                is_shown: false,
            });
        }
    }

    /// Returns the attributes that a new file will have, if nothing has been sent yet and a lease
    /// shows that nobody else has changed it.
    pub(crate) fn predict(&self) -> Option<Stat> {
        let mut state = self.state.try_lock().ok()?;
        self.predicted(&mut state)
    }

    /// Returns bytes of a new file, under the same conditions as [`predict`](Self::predict).
    pub(super) fn read_unsent(&self, offset: u64, length: usize) -> Option<Bytes> {
        let state = self.state.try_lock().ok()?;
        state.times.as_ref()?;
        self.stored_if_empty()?;
        state.wal.read_if_all_unsent(offset, length)
    }

    /// Keeps a change of attributes until the file's writes are sent, if its result can be
    /// predicted. Returns that result.
    pub(crate) fn defer_attributes(&self, set: SetAttributes) -> Option<Stat> {
        let mut state = self.state.try_lock().ok()?;
        let before = self.predicted(&mut state)?;
        if set == SetAttributes::default() {
            return Some(before);
        }
        if set.size.is_some() || before.is_restricted_by(&set) {
            return None;
        }
        let earlier = state.deferred.map(|(set, _)| set).unwrap_or_default();
        let now = state.times.as_ref()?.clock.now();
        state.deferred = Some((set.after(earlier), now));
        Some(before.with_attributes(&set, now))
    }

    /// See [`VolumeFile::set_attributes`](nexus_fuse_engine::VolumeFile::set_attributes).
    pub(crate) async fn set_attributes(&self, set: SetAttributes) -> Result<()> {
        self.send_buffered().await?;
        let cache = &self.shared.leases.cache;
        let _change = cache.begin_change(&[], Some(Ino(self.ino)));
        let call = |_| self.inodes.set_attributes(self.ino, set);
        with_retries(self.shared.patience, call).await.map(drop)
    }

    /// Returns the attributes on the node, if a lease shows that the file is still as it was created.
    fn stored_if_empty(&self) -> Option<Stat> {
        let stored = self.shared.leases.cache.attributes(Ino(self.ino));
        stored.filter(|stored| stored.version == 1 && stored.size == 0)
    }

    fn predicted(&self, state: &mut State) -> Option<Stat> {
        let size = state.wal.size_if_all_unsent()?;
        let stored = self.stored_if_empty()?;
        let times = state.times.as_mut()?;
        times.is_shown = true;
        let written = Stat {
            size,
            modified: times.written,
            changed: stored.changed.max(times.written),
            ..stored
        };
        Some(match &state.deferred {
            Some((set, changed)) => written.with_attributes(set, *changed),
            None => written,
        })
    }
}
