//! Client methods that undo operations and restore earlier states.

use nexus_api::{At, Restore, RestoreOptions, Undo, UndoReport, ask};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::{UndoOptions, UndoWhat};

#[compile_once]
impl Client {
    /// Reverts operations with a new operation, which can itself be undone.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` with the fact `undone_by` if the operation is already undone, and
    /// `NotFound` if there is nothing to undo or the history is no longer retained. Returns
    /// `Conflict` if later work by others conflicts and `on_conflict` is `Abort`; a dry run lists
    /// the conflicts. Returns `PermissionDenied` if the caller lacks the rights.
    pub async fn undo(&self, options: UndoOptions) -> Result<UndoReport> {
        self.undo_discarding(options, Vec::new()).await
    }

    /// Undoes like [`undo`](Self::undo), but may discard the work of others at the paths in
    /// `discard`. A dry run lists those paths in [`UndoReport::kept`].
    ///
    /// # Errors
    ///
    /// Fails in the same cases as `undo`, and with `NotFound` if one of the paths does not exist.
    pub async fn undo_discarding(
        &self,
        options: UndoOptions,
        discard: Vec<String>,
    ) -> Result<UndoReport> {
        let mut ask = ask!(Undo {
            discard,
            ..options.{dry_run, on_conflict, path_prefix, durability}
        });
        match options.what {
            UndoWhat::Operation(revision) => ask.operation = Some(revision.0),
            UndoWhat::Range { from, to } => (ask.from, ask.to) = (Some(from.0), Some(to.0)),
            UndoWhat::OfSession(session) => ask.session = Some(session),
            UndoWhat::OfActor {
                actor,
                since,
                until,
            } => (ask.actor, ask.since, ask.until) = (Some(actor), since, until),
        }
        self.call(ask).await
    }

    /// Restores a directory tree or a file to an earlier state. The restore is one operation, which
    /// can be undone.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the path did not exist then, or if that history is no longer retained.
    /// Can also return `InvalidArgument`, `Conflict`, `PermissionDenied` or `LimitExceeded`.
    pub async fn restore(&self, path: &str, at: At, options: RestoreOptions) -> Result<UndoReport> {
        let ask = ask!(Restore {
            path: path.to_owned(),
            at,
            ..options.{dry_run, paths, durability}
        });
        self.call(ask).await
    }
}
