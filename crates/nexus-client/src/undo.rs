//! Undo and restore.

use nexus_api::{At, Restore, RestoreOptions, Undo, UndoReport, ask};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::{UndoOptions, UndoWhat};

#[compile_once]
impl Client {
    /// Takes operations back by a new one, which can be undone itself.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` with `undone_by` for an operation that is undone already; `NotFound` if
    /// there is nothing to undo or history does not reach back to it; `Conflict` when others have
    /// worked on since and that is to abort it: a dry run lists what; `PermissionDenied`.
    pub async fn undo(&self, options: UndoOptions) -> Result<UndoReport> {
        self.undo_discarding(options, Vec::new()).await
    }

    /// As [`undo`](Self::undo), also where that loses what others have made at these paths. A dry run
    /// tells them, as [`UndoReport::kept`].
    ///
    /// # Errors
    ///
    /// As `undo`; `NotFound` where nothing is at one of the paths.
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

    /// Makes a directory with all below it, or a file, what it was at a point; one operation,
    /// which can be undone.
    ///
    /// # Errors
    ///
    /// `NotFound` if there was nothing then, or history does not reach back to the point;
    /// `InvalidArgument`, `Conflict`, `PermissionDenied`, `LimitExceeded`.
    pub async fn restore(&self, path: &str, at: At, options: RestoreOptions) -> Result<UndoReport> {
        let ask = ask!(Restore {
            path: path.to_owned(),
            at,
            ..options.{dry_run, paths, durability}
        });
        self.call(ask).await
    }
}
