//! Erasing memories: when somebody says so, and when their time is over.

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
use crate::index::{Index, Patience, Seen};

const LOOK_EVERY: Duration = Duration::from_secs(10 * 60);

#[compile_once]
impl Knowledge {
    /// See [`nexus_api::Forget`].
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a path that is not among memories; as [`Session::erase`].
    pub async fn forget(&self, files: &Session, path: &str) -> Result<Forgotten> {
        let roots = self.roots(files).await?;
        roots.check(path)?;
        // A link among memories may lead to a directory elsewhere.
        let (directory, name) = path.rsplit_once('/').unwrap_or_default();
        let path = join(&files.locate(directory, At::Latest).await?.0, name);
        roots.check(&path)?;
        let (index, files) = (Arc::clone(&self.index), files.clone());
        // The purge follows the commit even if the caller has gone.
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
            nexus_kernel::Error::unavailable("the node is stopping; forget it again").because(why)
        })?
    }
}

/// They are not recalled from their time on. This takes their files.
pub(crate) async fn forget_what_expires(index: Arc<Index>, registered: Arc<dyn ServiceRows>) {
    loop {
        let _ = timeout(LOOK_EVERY, index.has_expired.notified()).await;
        if let Err(error) = forget_expired(&index, &*registered).await {
            tracing::warn!(%error, "memories whose time is over cannot be forgotten");
        }
    }
}

async fn forget_expired(index: &Index, registered: &dyn ServiceRows) -> Result<()> {
    let (files, mut expired) = (&index.files, Vec::new());
    let (roots, now) = (Roots::of(files, registered).await?, files.now());
    let sight = index
        .look(
            files,
            &["/".to_owned()],
            &At::Latest,
            Patience::Words(Duration::ZERO),
        )
        .await?;
    for shelf in &sight.shelves {
        // Keys for a directory have their memories in it. Nobody has vouched for those, so they keep their history.
        if roots.within(shelf.directory()).is_some()
            || shelf.directory().split('/').any(|name| name == NAME)
        {
            let is_over = |seen: &Seen<'_>| {
                seen.file.content.read().is_some_and(|read| {
                    read.facts
                        .as_ref()
                        .is_ok_and(|facts| facts.has_expired(now))
                })
            };
            expired.extend(
                shelf
                    .files()
                    .filter(is_over)
                    .map(|seen| (seen.path(), seen.file.content.etag)),
            );
        }
    }
    drop(sight);
    let mut outcome = Ok(());
    for (path, etag) in expired {
        let forgotten = match files.erase(&path, Some(&roots.0), Some(etag)).await {
            Ok(erased) => index.forget(&erased).await,
            // A line of front matter erases no more than its writer could.
            Err(error) if error.kind() == Kind::PermissionDenied => {
                let options = RemoveOptions {
                    if_match: Some(etag),
                    ..RemoveOptions::default()
                };
                files.remove(&path, options).await.map(drop)
            }
            Err(error) => Err(error),
        };
        // What is gone, changed or open by now is judged the next time.
        if !forgotten
            .as_ref()
            .is_err_and(|error| matches!(error.kind(), Kind::NotFound | Kind::Conflict))
        {
            outcome = outcome.and(forgotten);
        }
    }
    outcome
}
