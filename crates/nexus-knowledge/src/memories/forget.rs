//! Erases memories, on request and when they expire.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use nexus_api::Forgotten;
use nexus_api::path::join;
use nexus_fs::{At, Erased, LineageQuery, LineageSource, RemoveOptions, Session, SourceKind};
use nexus_kernel::{Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::ServiceRows;
use tokio::time::timeout;

use super::filter::expired;
use super::{NAME, Roots, read};
use crate::Knowledge;
use crate::files::{at_home, in_zone};
use crate::index::{File, Index, WaitPolicy};
use crate::personal::own_directory;

const LOOK_EVERY: Duration = Duration::from_secs(10 * 60);
const EXPIRED_AT_ONCE: usize = 1_000;
const RELATED_MAX: usize = 1_000;

#[compile_once]
impl Knowledge {
    /// A guest's home is chosen in another zone, so it makes only the guest's personal memories erasable.
    async fn erasable_by_guest(&self, files: &Session) -> Result<Vec<String>> {
        let common = Roots::of(None, &*self.directories, &*self.surroundings).await?;
        let mut directories = common.parts_of("/", false);
        directories.extend(at_home(files, &join(NAME, &own_directory(files))).ok());
        Ok(directories)
    }

    /// Permanently erases a memory and its history. See [`nexus_api::Forget`].
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the path is outside the memory directories, and the errors of
    /// [`Session::erase`].
    pub async fn forget(&self, files: &Session, path: &str) -> Result<Forgotten> {
        let roots = self.roots(files).await?;
        roots.check(path)?;
        // Check the resolved path too, because a symbolic link in a memory directory may point
        // elsewhere.
        let (directory, name) = path.rsplit_once('/').unwrap_or_default();
        let directory = if directory.is_empty() { "/" } else { directory };
        let path = join(&files.locate(directory, At::Latest).await?.0, name);
        roots.check(&path)?;
        let roots = match files.context().principal.has_crossed_border() {
            true => self.erasable_by_guest(files).await?,
            false => roots.parts_of("/", false),
        };
        let related = related(files, &path).await;
        self.start_if_stored().await?;
        let (index, files) = (Arc::clone(&self.index), files.clone());
        // Use a separate task, so that the index is purged after the commit even if the caller
        // disconnects.
        let forgetting = tokio::spawn(async move {
            let bounds = files.check_administers().await.err().map(|_| &roots[..]);
            let erased = files.erase(&path, bounds, None).await?;
            // Without contents, this repeats an erasure that may have been interrupted.
            let is_repeated = erased.contents.is_empty();
            index
                .forget(&erased, index.begin_erasure().await, is_repeated)
                .await?;
            Ok(Forgotten {
                path,
                revision: erased.revision,
                versions: erased.contents.len() as u32,
                related,
            })
        });
        forgetting.await.map_err(|why| {
            nexus_kernel::Error::unavailable(
                "the node is stopping; repeat the request to forget this memory",
            )
            .because(why)
        })?
    }
}

/// Returns the visible replacements and predecessors of a memory. Errors are ignored, because it
/// must be possible to forget a memory that cannot be read.
async fn related(files: &Session, path: &str) -> Vec<String> {
    let mut found = BTreeSet::new();
    if let Ok((note, _)) = read(files, path).await {
        let named = [note.paths("superseded_by"), note.paths("supersedes")].concat();
        let directory = path.rsplit_once('/').unwrap_or_default().0;
        for other in named.into_iter().take(RELATED_MAX) {
            // The path is out of date if their directory was moved, copied or merged from a fork.
            let beside = join(directory, other.rsplit('/').next().unwrap_or_default());
            for candidate in in_zone(files, &other).into_iter().chain([beside]) {
                if has_text(files, &candidate, At::Latest).await {
                    found.insert(candidate);
                }
            }
        }
    }
    // Lineage also knows renamed files, and merges that were undone but are still in history.
    let lineage = files.lineage(path, LineageQuery::default()).await;
    for entry in lineage.map(|it| it.entries).unwrap_or_default() {
        let (SourceKind::Merge, LineageSource::File(source)) = (entry.kind, entry.source) else {
            continue;
        };
        for file in [source, entry.file] {
            if let Some(now) = file.path_now {
                found.insert(now);
            } else if let Some(then) = file.path
                && has_text(files, &then, At::Revision(entry.revision)).await
            {
                found.insert(then);
            }
        }
    }
    found.remove(path);
    Vec::from_iter(found)
}

async fn has_text(files: &Session, path: &str, at: At) -> bool {
    files.stat(path, at).await.is_ok_and(|it| it.size > 0)
}

/// Periodically removes the files of expired memories. Recall already omits a memory from the
/// moment it expires.
pub(crate) async fn erase_expired_periodically(
    index: Arc<Index>,
    registered: Arc<dyn ServiceRows>,
    surroundings: Arc<dyn ServiceRows>,
) {
    loop {
        let _ = timeout(LOOK_EVERY, index.has_expired.notified()).await;
        if let Err(error) = forget_expired(&index, &*registered, &*surroundings).await {
            tracing::warn!(%error, "cannot erase expired memories");
        }
    }
}

async fn forget_expired(
    index: &Arc<Index>,
    registered: &dyn ServiceRows,
    surroundings: &dyn ServiceRows,
) -> Result<()> {
    let files = &index.files;
    let roots = Roots::of(None, registered, surroundings).await?;
    let now = files.now();
    let view = index
        .look(
            files,
            &["/".to_owned()],
            &At::Latest,
            WaitPolicy::Words(Duration::ZERO),
            Arc::new(Ok),
        )
        .await?;
    let listed = index.blocking(move |_| {
        // A key that is restricted to a directory keeps its memories in that directory. No
        // administrator has registered those memories, so they are deleted but keep their history.
        let is_memory = |file: &File| {
            roots.within(&file.path).is_some()
                || roots
                    .placement
                    .in_tree(&file.path)
                    .rsplit('/')
                    .skip(1)
                    .any(|name| name == NAME)
        };
        let files = view.files_with(&expired(&view, now))?;
        let memories = files
            .entries()
            .map(|it| File::of(&it))
            .filter(|it| it.as_ref().map_or(true, is_memory));
        Ok((
            memories.take(EXPIRED_AT_ONCE).collect::<Result<Vec<_>>>()?,
            roots.parts_of("/", false),
        ))
    });
    let ((memories, roots), mut outcome, mut all) = (listed.await?, Ok(()), Vec::new());
    if memories.is_empty() {
        return Ok(());
    }
    let erasing = index.begin_erasure().await;
    for File { path, etag, .. } in memories {
        let forgotten = match files.erase(&path, Some(&roots), Some(etag)).await {
            Ok(erased) => {
                all.push(erased);
                Ok(())
            }
            // An expiry time in front matter must not erase more than the file's writer could, so
            // fall back to an ordinary deletion.
            Err(error) if error.kind() == Kind::PermissionDenied => {
                let options = RemoveOptions {
                    if_match: Some(etag),
                    ..RemoveOptions::default()
                };
                files.remove(&path, options).await.map(drop)
            }
            Err(error) => Err(error),
        };
        // A file that has since been removed, changed or opened is reconsidered in the next pass.
        if !forgotten
            .as_ref()
            .is_err_and(|error| matches!(error.kind(), Kind::NotFound | Kind::Conflict))
        {
            outcome = outcome.and(forgotten);
        }
    }
    let erased = Erased {
        revision: files.revision().await?,
        inodes: all.iter().flat_map(|it| it.inodes.clone()).collect(),
        contents: all.iter().flat_map(|it| it.contents.clone()).collect(),
    };
    if all.len() == EXPIRED_AT_ONCE {
        index.has_expired.notify_one();
    }
    index.forget(&erased, erasing, false).await.and(outcome)
}
