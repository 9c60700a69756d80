//! Handlers for the operations on workspaces, forks and merges.

use std::time::Duration;

use nexus_api::{
    GetWorkspace, ListForks, ListWorkspaces, MakeFork, Merge, RegisterWorkspace,
    UnregisterWorkspace, convert,
};
use nexus_fs::{ForkOptions, MergeOptions, NewWorkspace};

use super::Table;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask: RegisterWorkspace| async move {
        let new = convert!(NewWorkspace {
            ttl: ask.ttl_ms.map(Duration::from_millis),
            ..ask.{name, description, tags, metadata, session}
        });
        let registered = call.files.register_workspace(&ask.path, new);
        registered.await.map(Into::into)
    });
    table.serve(|call, ask: UnregisterWorkspace| async move {
        let was = call.files.unregister_workspace(&ask.path);
        was.await.map(Into::into)
    });
    table.serve(|call, ask: GetWorkspace| async move {
        call.files.workspace(&ask.path).await.map(Into::into)
    });
    table.serve(|call, ask: ListWorkspaces| async move {
        let limit = page_limit(ask.limit)?;
        let page = call.files.workspaces(limit, ask.cursor.as_deref());
        page.await.map(Into::into)
    });
    table.change(|call, ask: MakeFork| async move {
        let options = convert!(ForkOptions { ..ask.{parents, durability} });
        let made = call.files.fork(&ask.from, &ask.to, options);
        made.await.map(Into::into)
    });
    table.serve(|call, ask: ListForks| async move {
        let limit = page_limit(ask.limit)?;
        let page = call
            .files
            .forks(ask.of.as_deref(), limit, ask.cursor.as_deref());
        page.await.map(Into::into)
    });
    table.serve(|call, ask: Merge| async move {
        let options = convert!(MergeOptions { ..ask.{into, strategy, dry_run, durability} });
        call.files.merge(&ask.fork, options).await.map(Into::into)
    });
}
