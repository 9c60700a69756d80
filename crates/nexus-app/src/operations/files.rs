//! Handlers for the operations that inspect the tree: stat, listings, disk usage, glob and grep.

use futures::StreamExt;
use nexus_api::{FindDuplicates, Glob, Grep, ListDirectory, MeasureUsage, StatPath, convert};
use nexus_dispatch::Items;
use nexus_dispatch::requests::FindMissingGlobBase;
use nexus_fs::{At, GlobQuery, GrepQuery, ListOptions, PathPattern};

use super::Table;
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask: StatPath| async move {
        let at = At::try_from(&ask.at)?;
        let stat = match ask.no_follow {
            false => call.files.stat(&ask.path, at).await?,
            true => call.files.lstat(&ask.path, at).await?,
        };
        Ok(stat.into())
    });
    table.serve(|call, ask: ListDirectory| async move {
        let options = convert!(ListOptions {
            at: At::try_from(&ask.at)?,
            limit: page_limit(ask.limit)?,
            ..ask.{recursive, details, cursor}
        });
        call.files.list(&ask.path, options).await.map(Into::into)
    });
    table.serve(|call, ask: MeasureUsage| async move {
        call.files.usage(&ask.path, At::try_from(&ask.at)?).await
    });
    table.serve(|call, ask: FindDuplicates| async move {
        let limit = page_limit(ask.limit)?;
        let sets = call.files.duplicates(&ask.path, ask.min_bytes, limit);
        Ok(sets.await?.into_iter().map(Into::into).collect())
    });
    searches(table);
}

fn searches(table: &mut Table) {
    table.handle(|call, ask: FindMissingGlobBase| async move {
        // A malformed glob is treated as a literal path, which has no base directory to check.
        let Ok(pattern) = PathPattern::new(&ask.pattern, &ask.path) else {
            return Ok(None);
        };
        let base = pattern.base_dir();
        let exists = call.files.exists(&base, At::try_from(&ask.at)?).await?;
        Ok((!exists).then_some(base))
    });
    table.stream(|call, Items(ask): Items<Glob>| async move {
        let found = call.files.glob(GlobQuery {
            pattern: ask.pattern,
            path: or_root(ask.path),
            at: At::try_from(&ask.at)?,
            ignore: ask.ignore,
        });
        Ok(found.map(|entry| entry.map(Into::into)).boxed())
    });
    table.stream(|call, Items(ask): Items<Grep>| async move {
        let query = convert!(GrepQuery {
            at: At::try_from(&ask.at)?,
            path: or_root(ask.path),
            file_bytes_max: ask.file_bytes_max.unwrap_or(u64::MAX),
            ..ask.{
                pattern, file_pattern, ignore_case, literal, multi_line, before, after,
                max_per_file, ignore,
            }
        });
        let results_max = ask.max_results.unwrap_or(u64::MAX);
        let found = match ask.text {
            true => call.files.grep_text(query),
            false => call.files.grep(query),
        };
        Ok(found
            .take(usize::try_from(results_max).unwrap_or(usize::MAX))
            .boxed())
    });
}

fn or_root(path: String) -> String {
    if path.is_empty() { "/".into() } else { path }
}
