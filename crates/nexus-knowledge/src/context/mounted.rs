//! The sources of a context whose files are in several zones.

use async_trait::async_trait;
use futures::StreamExt;
use futures::stream::BoxStream;
use nexus_api::path::{is_within, join};
use nexus_api::{
    ContextSource, DirEntry, FileKind, FileText, Glob, ReadText, Recall, Recollection,
    SearchAnswer, SearchPassages, ask,
};
use nexus_fs::{At, Session};
use nexus_kernel::{Kind, Result};

use super::{Builder, INDEXED_WITHIN_MS};
use crate::files::{if_accessible, is_mounted, point};
use crate::search::LIMIT_MAX;
use crate::{bounded, why};

const OTHER_ZONE: &str = "it is a mounted zone; add a source with this `path` to include it";

/// The caller's tree, including mounted zones.
#[async_trait]
pub trait MountedTree: Send + Sync {
    /// Recalls memories.
    async fn recall(&self, request: Recall) -> Result<Recollection>;
    /// Searches for passages.
    async fn search(&self, request: SearchPassages) -> Result<SearchAnswer>;
    /// Finds files by name.
    async fn glob(&self, request: Glob) -> Result<BoxStream<'static, Result<DirEntry>>>;
    /// Reads the text of a file.
    async fn text(&self, request: ReadText) -> Result<FileText>;
    /// Returns the mount points below a directory: all of them, or all but the subzones that answer.
    async fn mounts(&self, path: String, only_borders: bool) -> Result<Vec<String>>;
}

/// Adds a glob or a search that meets a mount. Returns `false` if the caller must read the source in
/// its own zone.
pub(super) async fn add(
    files: &Session,
    source: &ContextSource,
    builder: &mut Builder,
) -> Result<bool> {
    let path = source.path.as_deref().unwrap_or("/");
    let start = match (&source.glob, &source.search, &source.memories, &source.text) {
        (Some(pattern), None, None, None) => start_of(path, pattern),
        (None, Some(_), None, None) => path.to_owned(),
        _ => return Ok(false),
    };
    let Some(tree) = builder.tree.clone() else {
        return Ok(false);
    };
    if !is_mounted(files, &start).await? {
        match files.mounts_below(&start, At::Latest).await {
            Ok((_, points)) if !points.is_empty() => {}
            Err(error) if error.kind() == Kind::Unavailable => return Err(error),
            _ => return Ok(false),
        }
    }
    // A revision or a snapshot belongs to one zone.
    let crosses = matches!(
        point(&source.at)?,
        At::Latest | At::AtLeast(_) | At::Time(_) | At::Ago(_)
    );
    let omitted = if_accessible(tree.mounts(start, crosses).await)?.unwrap_or_default();
    for mount in &omitted {
        builder.leave_out(Some(mount.clone()), 0, OTHER_ZONE.to_owned());
    }
    let (at, limit) = (source.at.clone(), source.limit);
    if let Some(pattern) = source.glob.clone() {
        let glob = ask!(Glob {
            pattern,
            path: path.to_owned(),
            at
        });
        let limit = bounded("limit", limit, LIMIT_MAX, LIMIT_MAX)?;
        add_files(&*tree, glob, limit, &omitted, builder).await?;
    } else if let Some(query) = source.search.clone() {
        let (path, wait_ms) = (source.path.clone(), Some(INDEXED_WITHIN_MS));
        let mut found = tree
            .search(ask!(SearchPassages {
                query,
                path,
                at,
                limit,
                wait_ms
            }))
            .await?;
        found.hits.retain(|hit| !is_in_any(&hit.path, &omitted));
        for why in builder.add_hits(found) {
            builder.leave_out(None, 0, why);
        }
    }
    Ok(true)
}

fn is_in_any(path: &str, directories: &[String]) -> bool {
    directories
        .iter()
        .any(|directory| is_within(path, directory))
}

/// Returns the deepest directory that contains all matches of a pattern.
fn start_of(path: &str, pattern: &str) -> String {
    let literal = pattern
        .split(['*', '?', '[', '{', '\\'])
        .next()
        .unwrap_or_default();
    match literal.rsplit_once('/') {
        None | Some(("", _)) => path.to_owned(),
        Some((directory, _)) if directory.starts_with('/') => directory.to_owned(),
        Some((directory, _)) => join(path, directory),
    }
}

async fn add_files(
    tree: &dyn MountedTree,
    glob: Glob,
    limit: usize,
    omitted: &[String],
    builder: &mut Builder,
) -> Result<()> {
    let at = glob.at.clone();
    let (mut entries, mut count) = (tree.glob(glob).await?, 0);
    while let Some(entry) = entries.next().await {
        let path = match entry {
            Ok(entry) if entry.kind != FileKind::File || is_in_any(&entry.path, omitted) => {
                continue;
            }
            Ok(entry) => entry.path,
            Err(error) if error.kind() == Kind::Unavailable => {
                builder.leave_out(None, 0, why(&error));
                break;
            }
            Err(error) => return Err(error),
        };
        count += 1;
        if count > limit {
            let why = format!("this file and all later files exceed the limit of {limit} files");
            builder.leave_out(Some(path), 0, why);
            break;
        }
        match tree
            .text(ask!(ReadText {
                path: path.clone(),
                at: at.clone()
            }))
            .await
        {
            Ok(file) => builder.add("file", Some(path), &file.text),
            Err(error) if error.kind() == Kind::Unavailable => return Err(error),
            Err(error) => builder.leave_out(Some(path), 0, why(&error)),
        }
    }
    Ok(())
}
