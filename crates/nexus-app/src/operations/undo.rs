//! Handlers for the undo and restore operations.

use nexus_api::{Restore, Undo, convert};
use nexus_fs::{At, RestoreOptions, UndoOptions, UndoWhat};
use nexus_kernel::{Error, Result, Revision};
use nexus_service_api::check_actor;

use super::Table;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: Undo| async move {
        let options = convert!(UndoOptions {
            what: what(&request)?,
            ..request.{dry_run, on_conflict, path_prefix, durability}
        });
        let undone = call
            .files
            .undo_paths(options, &request.paths, &request.discard);
        undone.await.map(Into::into)
    });
    table.serve(|call, request: Restore| async move {
        let options = convert!(RestoreOptions { ..request.{dry_run, paths, durability} });
        let restored = call
            .files
            .restore(&request.path, At::try_from(&request.at)?, options);
        restored.await.map(Into::into)
    });
}

fn what(request: &Undo) -> Result<UndoWhat> {
    let bounds = request.since.is_some() || request.until.is_some();
    let range = (request.from, request.to);
    match (request.operation, range, &request.session, &request.actor) {
        (Some(revision), (None, None), None, None) if !bounds => {
            Ok(UndoWhat::Operation(Revision(revision)))
        }
        (None, (Some(from), Some(to)), None, None) if !bounds => Ok(UndoWhat::Range {
            from: Revision(from),
            to: Revision(to),
        }),
        (None, (None, None), Some(session), None) if !bounds => {
            Ok(UndoWhat::OfSession(session.clone()))
        }
        (None, (None, None), None, Some(actor)) => {
            check_actor(actor)?;
            Ok(UndoWhat::OfActor {
                actor: actor.clone(),
                since: request.since.as_ref().map(At::try_from).transpose()?,
                until: request.until.as_ref().map(At::try_from).transpose()?,
            })
        }
        _ => Err(Error::invalid(
            "specify exactly one thing to undo: `operation`, `from` with `to`, `session`, \
             or `actor` with optional `since` and `until`",
        )),
    }
}
