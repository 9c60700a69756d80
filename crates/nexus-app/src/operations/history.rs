//! Handlers for the history operations: versions, the operation log, diffs and lineage.

use futures::StreamExt;
use nexus_api::{
    Blame, DiffFiles, DiffSession, DiffTrees, GetRevision, ListActivity, ListDeleted,
    ListLastChanges, ListSaves, ListVersions, ReadLog, ReviewSession, Rollback, Sync, TraceLineage,
    convert,
};
use nexus_dispatch::Items;
use nexus_dispatch::requests::ListVersionSources;
use nexus_fs::{
    At, DiffTreeOptions, LineageDirection, LineageQuery, LogQuery, TreeDiffQuery, VersionAt,
};
use nexus_kernel::Result;

use super::Table;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: ListVersions| async move {
        let limit = page_limit(request.limit)?;
        let versions = call
            .files
            .versions(&request.path, limit, request.before)
            .await?;
        Ok(versions.into_iter().map(Into::into).collect())
    });
    table.handle(|call, request: ListVersionSources| async move {
        let (files, path) = (&call.files, &request.path);
        let versions = files.versions(path, request.limit, request.before).await?;
        let mut sources = files.version_sources(path, &versions).await?;
        let paired = versions.into_iter().map(|version| {
            let source = sources.remove(&version.version);
            (version.into(), source.map(Into::into))
        });
        Ok(paired.collect())
    });
    table.serve(|call, request: ListSaves| async move { call.files.list_saves(request).await });
    table.serve(|call, request: ListDeleted| async move { call.files.list_deleted(request).await });
    table.change(|call, request: Rollback| async move {
        let changed = call
            .files
            .rollback(&request.path, request.version, request.durability);
        changed.await.map(Into::into)
    });
    table.serve(|call, request: ReadLog| async move {
        let page = match request.in_parts {
            true => call.files.log_in_parts(log_query(request)?).await,
            false => call.files.log(log_query(request)?).await,
        };
        page.map(Into::into)
    });
    table.stream(|call, Items(request): Items<ReadLog>| async move {
        let records = call.files.log_stream(log_query(request)?);
        Ok(records.map(|record| record.map(Into::into)).boxed())
    });
    table.serve(|call, _: GetRevision| async move { call.files.revision().await.map(Into::into) });
    table.serve(|call, _: Sync| async move { call.files.sync().await.map(Into::into) });
    serve_comparisons(table);
}

fn serve_comparisons(table: &mut Table) {
    table.serve(
        |call, request: ListActivity| async move { call.files.list_activity(request).await },
    );
    table.serve(
        |call, request: ReviewSession| async move { call.files.review_session(request).await },
    );
    table.serve(|call, request: DiffSession| async move { call.files.diff_session(request).await });
    table.serve(|call, request: Blame| async move { call.files.blame(request).await });
    table.serve(|call, request: ListLastChanges| async move {
        let at = At::try_from(&request.at)?;
        call.files.last_changes(&request.paths, at).await
    });
    table.serve(|call, request: DiffFiles| async move {
        let (from, to) = (
            VersionAt::try_from(&request.from)?,
            VersionAt::try_from(&request.to)?,
        );
        let to_path = request.to_path.as_deref().unwrap_or(&request.path);
        let diff = call
            .files
            .diff_readably((&request.path, from), (to_path, to), request.mode);
        diff.await
    });
    table.serve(|call, request: DiffTrees| async move {
        let query = convert!(TreeDiffQuery {
            from: At::try_from(&request.from)?,
            to: At::try_from(&request.to)?,
            options: DiffTreeOptions { expand: request.expand },
            limit: request.limit.unwrap_or(0),
            ..request.{path, to_path, cursor}
        });
        call.files.diff_tree_page(query).await.map(Into::into)
    });
    table.serve(|call, request: TraceLineage| async move {
        let direction = request.direction.as_deref().map(str::parse).transpose()?;
        let query = LineageQuery {
            at: At::try_from(&request.at)?,
            direction: direction.unwrap_or(LineageDirection::Both),
            depth: request.depth.unwrap_or(0),
            limit: request.limit.unwrap_or(0),
            cursor: request.cursor,
        };
        call.files
            .lineage(&request.path, query)
            .await
            .map(Into::into)
    });
}

fn log_query(request: ReadLog) -> Result<LogQuery> {
    let kinds = request.kinds.iter().map(|kind| kind.as_str().parse());
    Ok(convert!(LogQuery {
        kinds: kinds.collect::<Result<_>>()?,
        since: request.since.as_ref().map(At::try_from).transpose()?,
        until: request.until.as_ref().map(At::try_from).transpose()?,
        limit: page_limit(request.limit)?,
        ..request.{
            path_prefix, actor, on_behalf_of, key_id, program, session, request_id, operation,
            newest_first, cursor,
        }
    }))
}
