//! Handlers for the history operations: versions, the operation log, diffs and lineage.

use futures::StreamExt;
use nexus_api::{
    DiffFiles, DiffTrees, GetRevision, ListVersions, ReadLog, Rollback, Sync, TraceLineage, convert,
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
    table.serve(|call, ask: ListVersions| async move {
        let limit = page_limit(ask.limit)?;
        let versions = call.files.versions(&ask.path, limit, ask.before).await?;
        Ok(versions.into_iter().map(Into::into).collect())
    });
    table.handle(|call, ask: ListVersionSources| async move {
        let (files, path) = (&call.files, &ask.path);
        let versions = files.versions(path, ask.limit, ask.before).await?;
        let mut sources = files.version_sources(path, &versions).await?;
        let paired = versions.into_iter().map(|version| {
            let source = sources.remove(&version.version);
            (version.into(), source.map(Into::into))
        });
        Ok(paired.collect())
    });
    table.change(|call, ask: Rollback| async move {
        let changed = call.files.rollback(&ask.path, ask.version, ask.durability);
        changed.await.map(Into::into)
    });
    table.serve(|call, ask: ReadLog| async move {
        let page = match ask.in_parts {
            true => call.files.log_in_parts(log_query(ask)?).await,
            false => call.files.log(log_query(ask)?).await,
        };
        page.map(Into::into)
    });
    table.stream(|call, Items(ask): Items<ReadLog>| async move {
        let records = call.files.log_stream(log_query(ask)?);
        Ok(records.map(|record| record.map(Into::into)).boxed())
    });
    table.serve(|call, _: GetRevision| async move { call.files.revision().await.map(Into::into) });
    table.serve(|call, _: Sync| async move { call.files.sync().await.map(Into::into) });
    table.serve(|call, ask: DiffFiles| async move {
        let (from, to) = (side(ask.from)?, side(ask.to)?);
        let to_path = ask.to_path.as_deref().unwrap_or(&ask.path);
        let diff = call
            .files
            .diff_files((&ask.path, from), (to_path, to), ask.mode);
        diff.await.map(Into::into)
    });
    table.serve(|call, ask: DiffTrees| async move {
        let query = convert!(TreeDiffQuery {
            from: At::try_from(&ask.from)?,
            to: At::try_from(&ask.to)?,
            options: DiffTreeOptions { expand: ask.expand },
            limit: ask.limit.unwrap_or(0),
            ..ask.{path, to_path, cursor}
        });
        call.files.diff_tree_page(query).await.map(Into::into)
    });
    table.serve(|call, ask: TraceLineage| async move {
        let direction = ask.direction.as_deref().map(str::parse).transpose()?;
        let query = LineageQuery {
            at: At::try_from(&ask.at)?,
            direction: direction.unwrap_or(LineageDirection::Both),
            depth: ask.depth.unwrap_or(0),
            limit: ask.limit.unwrap_or(0),
            cursor: ask.cursor,
        };
        call.files.lineage(&ask.path, query).await.map(Into::into)
    });
}

fn side(side: nexus_api::VersionAt) -> Result<VersionAt> {
    Ok(match side {
        nexus_api::VersionAt::Version(version) => VersionAt::Version(version),
        nexus_api::VersionAt::At(at) => VersionAt::At(At::try_from(&at)?),
    })
}

fn log_query(ask: ReadLog) -> Result<LogQuery> {
    let kinds = ask.kinds.iter().map(|kind| kind.as_str().parse());
    Ok(convert!(LogQuery {
        kinds: kinds.collect::<Result<_>>()?,
        since: ask.since.as_ref().map(At::try_from).transpose()?,
        until: ask.until.as_ref().map(At::try_from).transpose()?,
        limit: page_limit(ask.limit)?,
        ..ask.{
            path_prefix, actor, on_behalf_of, key_id, program, session, request_id, operation,
            newest_first, cursor,
        }
    }))
}
