//! Sends buffered writes in the background, so that a program can go on writing meanwhile.

use nexus_client::{Finish, Written};
use nexus_kernel::Result;
use nexus_types::Ino;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{OpenFile, State};
use crate::write_ahead_log::{Next, WriteAheadLog};

/// The size at which a file's write-ahead log is flushed. The node would flush at this size too.
const WAL_FLUSH_BYTES: usize = 64 << 20;
/// The size to which the log may grow during that flush, before the program has to wait.
const WAL_BYTES_MAX: usize = 96 << 20;

/// A call in the background.
pub(super) struct Flight {
    /// The result is `None` if the call failed. The writes are then still in flight in the log, and
    /// the next ordinary send repeats the call and handles the error.
    task: JoinHandle<Option<Written>>,
    /// Whether the call also flushes its writes and all earlier ones.
    flushes: bool,
}

impl Flight {
    /// Returns whether the call is still running, and the program may add to the log meanwhile.
    fn leaves_room(&self, wal: &WriteAheadLog) -> bool {
        let is_full = match self.flushes {
            true => wal.bytes() >= WAL_BYTES_MAX,
            false => wal.is_full(),
        };
        !is_full && !self.task.is_finished()
    }
}

impl OpenFile {
    /// Starts to send the buffered writes if they are worth a call, and to flush the log if it is
    /// large. Waits for the previous call only if the buffer is full.
    pub(super) async fn send_in_background(&self, state: &mut State) -> Result<()> {
        let can_wait = |flight: &Flight| flight.leaves_room(&state.wal);
        // A reader may keep the buffer empty while the log grows.
        let is_due = state.wal.is_worth_a_call() || state.wal.bytes() >= WAL_FLUSH_BYTES;
        if !is_due || state.flight.as_ref().is_some_and(can_wait) {
            return Ok(());
        }
        let has_landed = Self::land(state).await;
        let finish = match state.wal.bytes() >= WAL_FLUSH_BYTES {
            true => self.flushes(),
            false => Finish::Nothing,
        };
        // Only an ordinary send carries deferred attributes.
        let handle = state
            .handle
            .filter(|_| has_landed && state.deferred.is_none());
        let Some((handle, Next::Call(sequence, pieces))) = handle.map(|it| (it, state.wal.next()))
        else {
            return self.send(state, finish).await;
        };
        let fence = self.fence();
        // This drops the file's cached attributes, which are not used until it is flushed.
        drop(
            self.shared
                .leases
                .cache
                .begin_change(&[], Some(Ino(self.ino))),
        );
        let (inodes, patience) = (self.inodes.clone(), self.shared.patience / 4);
        state.stat = None;
        let flushes = finish != Finish::Nothing;
        let task = tokio::spawn(async move {
            let call = inodes.write_under(fence, handle, sequence, pieces, finish);
            timeout(patience, call).await.ok()?.ok()
        });
        state.flight = Some(Flight { task, flushes });
        Ok(())
    }

    /// Waits for the call in the background, if there is one. Returns false if it failed.
    pub(super) async fn land(state: &mut State) -> bool {
        let Some(Flight { task, flushes }) = &mut state.flight else {
            return true;
        };
        let (written, flushes) = (task.await.ok().flatten(), *flushes);
        state.flight = None;
        let Some(written) = written else {
            return false;
        };
        state.wal.answered(&written);
        if flushes {
            state.wal.flushed();
        }
        true
    }
}
