//! Erases memories, on request and when they expire.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::Forgotten;
use nexus_api::path::join;
use nexus_fs::{At, RemoveOptions, Session};
use nexus_kernel::{Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::ServiceRows;
use tokio::time::timeout;

use super::{NAME, Roots};
use crate::Knowledge;
use crate::index::{Index, VisibleFile, WaitPolicy};

const LOOK_EVERY: Duration = Duration::from_secs(10 * 60);

#[compile_once]
impl Knowledge {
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
        let path = join(&files.locate(directory, At::Latest).await?.0, name);
        roots.check(&path)?;
        let (index, files) = (Arc::clone(&self.index), files.clone());
        // Use a separate task, so that the index is purged after the commit even if the caller
        // disconnects.
        let forgetting = tokio::spawn(async move {
            let bounds = files.check_administers().await.err().map(|_| &roots.0[..]);
            let erased = files.erase(&path, bounds, None).await?;
            index.forget(&erased).await?;
            Ok(Forgotten {
                path,
                revision: erased.revision,
                versions: erased.contents.len() as u32,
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

/// Periodically removes the files of expired memories. Recall already omits a memory from the
/// moment it expires.
pub(crate) async fn erase_expired_periodically(
    index: Arc<Index>,
    registered: Arc<dyn ServiceRows>,
) {
    loop {
        let _ = timeout(LOOK_EVERY, index.has_expired.notified()).await;
        if let Err(error) = forget_expired(&index, &*registered).await {
            tracing::warn!(%error, "cannot erase expired memories");
        }
    }
}

async fn forget_expired(index: &Index, registered: &dyn ServiceRows) -> Result<()> {
    let (files, mut expired) = (&index.files, Vec::new());
    let (roots, now) = (Roots::of(files, registered).await?, files.now());
    let view = index
        .look(
            files,
            &["/".to_owned()],
            &At::Latest,
            WaitPolicy::Words(Duration::ZERO),
        )
        .await?;
    for directory_view in &view.directory_views {
        // A key that is restricted to a directory keeps its memories in that directory. No
        // administrator has registered those memories, so they are deleted but keep their history.
        if roots.within(directory_view.directory()).is_some()
            || directory_view
                .directory()
                .split('/')
                .any(|name| name == NAME)
        {
            let is_over = |seen: &VisibleFile<'_>| {
                seen.file.content.read().is_some_and(|read| {
                    read.facts
                        .as_ref()
                        .is_ok_and(|facts| facts.has_expired(now))
                })
            };
            expired.extend(
                directory_view
                    .files()
                    .filter(is_over)
                    .map(|seen| (seen.path(), seen.file.content.etag)),
            );
        }
    }
    drop(view);
    let mut outcome = Ok(());
    for (path, etag) in expired {
        let forgotten = match files.erase(&path, Some(&roots.0), Some(etag)).await {
            Ok(erased) => index.forget(&erased).await,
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
    outcome
}
