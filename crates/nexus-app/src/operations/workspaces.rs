//! Handlers for the operations on workspaces, forks and merges.

use std::time::Duration;

use nexus_api::{
    GetWorkspace, ListForks, ListWorkspaces, MakeFork, Merge, MergeTexts, RegisterWorkspace,
    ReviewMerge, UnregisterWorkspace, UpdateFork, convert,
};
use nexus_fs::{At, ForkOptions, NewWorkspace};

use super::Table;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: RegisterWorkspace| async move {
        let new = convert!(NewWorkspace {
            ttl: request.ttl_ms.map(Duration::from_millis),
            ..request.{name, description, tags, metadata, session}
        });
        let registered = call.files.register_workspace(&request.path, new);
        registered.await.map(Into::into)
    });
    table.serve(|call, request: UnregisterWorkspace| async move {
        let was = call.files.unregister_workspace(&request.path);
        was.await.map(Into::into)
    });
    table.serve(|call, request: GetWorkspace| async move {
        call.files.workspace(&request.path).await.map(Into::into)
    });
    table.serve(|call, request: ListWorkspaces| async move {
        let limit = page_limit(request.limit)?;
        let page = call.files.workspaces(limit, request.cursor.as_deref());
        page.await.map(Into::into)
    });
    table.change(|call, request: MakeFork| async move {
        let options = convert!(ForkOptions { ..request.{parents, durability} });
        let at = At::try_from(&request.at)?;
        let made = call.files.fork_at(&request.from, &request.to, at, options);
        made.await.map(Into::into)
    });
    table.serve(|call, request: UpdateFork| async move { call.files.update_fork(request).await });
    table.serve(|call, request: ListForks| async move {
        let limit = page_limit(request.limit)?;
        let page = call
            .files
            .forks(request.of.as_deref(), limit, request.cursor.as_deref());
        page.await.map(Into::into)
    });
    table.serve(
        |call, request: MergeTexts| async move { call.files.merge_given_texts(request).await },
    );
    table.serve(|call, request: Merge| async move {
        call.files.merge_requested(&request).await.map(Into::into)
    });
    table
        .serve(|call, request: ReviewMerge| async move { call.files.review_merge(&request).await });
}
