//! Permission and visibility checks for the paths and actors that an undo touches or reports.

use std::collections::BTreeMap;

use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::Action;
use nexus_service_api::helpers::is_permitted;

use super::limits::RECORDS;
use super::places::DirectoryPaths;
use crate::resolve::InodeTarget;
use crate::session::Session;

/// Checks one permission. The error includes the path only if the caller may see it.
pub(super) async fn permit_one(
    session: &Session,
    action: Action,
    ino: u64,
    (path, inodes): (&str, &[u64]),
) -> Result<()> {
    let Err(error) = session.caller.permit(action, path, inodes).await else {
        return Ok(());
    };
    let denied = error.kind() == Kind::PermissionDenied;
    if denied
        && session
            .caller
            .permit(Action::Stat, path, inodes)
            .await
            .is_err()
    {
        return Err(InodeTarget::inode(ino).without_path(&error));
    }
    Err(error)
}

/// Returns the actor of each operation, if any part of the operation is visible to the caller.
pub(super) async fn visible_actors(
    session: &Session,
    revisions: &[Revision],
) -> Result<BTreeMap<Revision, Option<String>>> {
    let mut actors = BTreeMap::new();
    for revisions in revisions.chunks(RECORDS) {
        for whole in session.some_records(revisions).await? {
            let revision = whole.record.revision;
            let seen = session.visible_part(whole.record).await?;
            actors.insert(revision, seen.map(|record| record.actor));
        }
    }
    Ok(actors)
}

/// Returns the current path of a file, if the caller may read it there.
pub(super) async fn readable_path(
    session: &Session,
    ino: u64,
    now: &mut DirectoryPaths<'_>,
) -> Result<Option<String>> {
    let Some((path, chain)) = now.file(ino).await? else {
        return Ok(None);
    };
    let checked = session.caller.permit(Action::Read, &path, &chain).await;
    Ok(is_permitted(checked)?.then_some(path))
}
