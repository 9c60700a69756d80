//! Handlers for the operations on snapshots and retention policies.

use std::time::Duration;

use nexus_api::{
    CreateSnapshot, DeleteSnapshot, GetSnapshot, ListRetention, ListSnapshots, PoliciesLeft,
    RemoveRetention, RunRetention, SetRetention, UpdateSnapshot, convert,
};
use nexus_dispatch::requests::GetNumberedSnapshot;
use nexus_fs::{Expiry, NewSnapshot, RetentionLimits, SnapshotQuery, SnapshotUpdate};

use super::Table;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask: CreateSnapshot| async move {
        let new = convert!(NewSnapshot { ..ask.{name, description, tags, pinned, expires} });
        let made = call.files.create_snapshot(&ask.path, new);
        made.await.map(Into::into)
    });
    table.serve(|call, ask: ListSnapshots| async move {
        let query = convert!(SnapshotQuery {
            limit: page_limit(ask.limit)?,
            ..ask.{path, tag, cursor}
        });
        call.files.snapshots(query).await.map(Into::into)
    });
    table.serve(|call, ask: GetSnapshot| async move {
        call.files.snapshot(&ask.name).await.map(Into::into)
    });
    table.handle(|call, GetNumberedSnapshot { path, number }| async move {
        Ok(call.files.numbered_snapshot(&path, number).await?.into())
    });
    table.serve(|call, ask: UpdateSnapshot| async move {
        let update = convert!(SnapshotUpdate {
            expires: ask.expires.map(|end| end.map_or(Expiry::Never, Expiry::At)),
            ..ask.{description, tags, pinned}
        });
        let updated = call.files.update_snapshot(&ask.name, update);
        updated.await.map(Into::into)
    });
    table.serve(|call, ask: DeleteSnapshot| async move {
        call.files.delete_snapshot(&ask.name).await.map(Into::into)
    });
    table.serve(|call, ask: SetRetention| async move {
        let limits = RetentionLimits {
            max_age: ask.max_age_ms.map(Duration::from_millis),
            max_versions: ask.max_versions,
        };
        call.files.set_retention(&ask.pattern, limits).await
    });
    table.serve(|call, _: ListRetention| async move { call.files.retention().await });
    table.serve(|call, ask: RemoveRetention| async move {
        call.files.remove_retention(&ask.pattern).await?;
        call.files.retention().await.map(PoliciesLeft)
    });
    table.serve(|call, ask: RunRetention| async move {
        call.files.compact(call.files.now(), ask.dry_run).await
    });
}
