//! Sends buffered writes in the background, so that a program can go on writing meanwhile.

use nexus_client::{Finish, Written};
use nexus_kernel::Result;
use nexus_types::Ino;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{OpenFile, State};
use crate::write_ahead_log::Next;

/// A call in the background. Its result is `None` if it failed. The writes are then still in flight
/// in the log, and the next ordinary send repeats the call and handles the error.
pub(super) type Flight = JoinHandle<Option<Written>>;

impl OpenFile {
    /// Starts to send the buffered writes if they are worth a call. Waits for the previous call
    /// only if the buffer is full.
    pub(super) async fn send_in_background(&self, state: &mut State) -> Result<()> {
        let is_busy = state
            .flight
            .as_ref()
            .is_some_and(|flight| !flight.is_finished());
        if !state.wal.is_worth_a_call() || (is_busy && !state.wal.is_full()) {
            return Ok(());
        }
        let has_landed = Self::land(state).await;
        let handle = state.handle.filter(|_| has_landed);
        let Some((handle, Next::Call(sequence, pieces))) = handle.map(|it| (it, state.wal.next()))
        else {
            return self.send(state, Finish::Nothing).await;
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
        state.flight = Some(tokio::spawn(async move {
            let call = inodes.write_under(fence, handle, sequence, pieces, Finish::Nothing);
            timeout(patience, call).await.ok()?.ok()
        }));
        Ok(())
    }

    /// Waits for the call in the background, if there is one. Returns false if it failed.
    pub(super) async fn land(state: &mut State) -> bool {
        let Some(flight) = &mut state.flight else {
            return true;
        };
        let written = flight.await.ok().flatten();
        state.flight = None;
        written
            .map(|written| state.wal.answered(&written))
            .is_some()
    }
}
