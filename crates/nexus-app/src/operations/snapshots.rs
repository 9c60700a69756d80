//! Handlers for the operations on snapshots and retention policies.

use std::time::Duration;

use nexus_api::{
    CreateSnapshot, DeleteSnapshot, GetSnapshot, ListRetention, ListSnapshots, PoliciesLeft,
    RemoveRetention, RunRetention, SetRetention, UpdateSnapshot, convert,
};
use nexus_dispatch::requests::GetNumberedSnapshot;
use nexus_fs::{
    At, Expiry, NewSnapshot, RetentionLimits, Session, SnapshotQuery, SnapshotUpdate, normalize,
};
use nexus_kernel::{Error, Result};

use super::Table;
use crate::paging::page_limit;

/// Checks that a snapshot's directory is at `path`, or was when the snapshot was created.
async fn check_directory(files: &Session, name: &str, path: Option<&str>) -> Result<()> {
    let Some(path) = path else { return Ok(()) };
    let snapshot = files.snapshot(name).await?;
    if snapshot.path == normalize(path)?
        || files.stat(path, At::Latest).await?.ino == snapshot.directory
    {
        return Ok(());
    }
    Err(
        Error::not_found("the directory has no snapshot with this name; list its snapshots")
            .with("path", path)
            .with("snapshot", name),
    )
}

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: CreateSnapshot| async move {
        let new = convert!(NewSnapshot { ..request.{name, description, tags, pinned, expires} });
        let made = call.files.create_snapshot(&request.path, new);
        made.await.map(Into::into)
    });
    table.serve(|call, request: ListSnapshots| async move {
        let query = convert!(SnapshotQuery {
            limit: page_limit(request.limit)?,
            ..request.{path, tag, cursor}
        });
        call.files.snapshots(query).await.map(Into::into)
    });
    table.serve(|call, request: GetSnapshot| async move {
        check_directory(&call.files, &request.name, request.path.as_deref()).await?;
        call.files.snapshot(&request.name).await.map(Into::into)
    });
    table.handle(|call, GetNumberedSnapshot { path, number }| async move {
        Ok(call.files.numbered_snapshot(&path, number).await?.into())
    });
    table.serve(|call, request: UpdateSnapshot| async move {
        check_directory(&call.files, &request.name, request.path.as_deref()).await?;
        let update = convert!(SnapshotUpdate {
            expires: request.expires.map(|end| end.map_or(Expiry::Never, Expiry::At)),
            ..request.{description, tags, pinned}
        });
        let updated = call.files.update_snapshot(&request.name, update);
        updated.await.map(Into::into)
    });
    table.serve(|call, request: DeleteSnapshot| async move {
        check_directory(&call.files, &request.name, request.path.as_deref()).await?;
        call.files
            .delete_snapshot(&request.name)
            .await
            .map(Into::into)
    });
    table.serve(|call, request: SetRetention| async move {
        let limits = RetentionLimits {
            max_age: request.max_age_ms.map(Duration::from_millis),
            max_versions: request.max_versions,
        };
        call.files
            .set_thinning_retention(&request.pattern, limits, request.keep)
            .await
    });
    table.serve(|call, _: ListRetention| async move { call.files.retention().await });
    table.serve(|call, request: RemoveRetention| async move {
        call.files.remove_retention(&request.pattern).await?;
        call.files.retention().await.map(PoliciesLeft)
    });
    table.serve(|call, request: RunRetention| async move {
        call.files.compact(call.files.now(), request.dry_run).await
    });
}
