//! Deletes objects, versions, implied directories and buckets.

use std::collections::BTreeSet;
use std::sync::Arc;

use nexus_kernel::{Durability, Error, Outcome, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use nexus_tree::Compiled;

use super::bucket::{Bucket, check_count, inode_of, mounted};
use super::description::{IMPLIED_KEY, check, guarded_object};
use super::directories::{DIRECTORIES_MAX, remove};
use super::versions::History;
use super::write::{Put, source};
use crate::content::Stored;
use crate::files::writes::busy;
use crate::history::lineage::SourceKind;
use crate::records::{self, LogRecord, MOUNT};
use crate::resolve::ResolvedPath;
use crate::steps::{ATTEMPTS_MAX, CustomStep, Step, TORN_MAX, is_empty, set_metadata_of};
use crate::tx::Tx;
use crate::types::objects::{
    Commit, Condition, DESCRIPTION_KEY, DeleteObjects, DeletedObjects, ListObjects, ObjectName,
    PAGE_MAX,
};
use crate::types::{FileKind, ListOptions};
use crate::{keys, path};

/// The most removed names that are examined before a directory is removed with its last key.
const REMOVALS_MAX: usize = 10_000;

type Deletion = (ObjectName, Condition);

/// What a deletion did to delete markers.
enum Marker {
    None,
    Added,
    Hidden(u64),
}

#[compile_once]
impl Bucket {
    /// Deletes all objects in one commit. If that is refused, or versions are named, each deletion
    /// has its own commit and result. Versions cannot be deleted if the zone `is_eventual`.
    pub async fn delete(
        &self,
        request: DeleteObjects,
        is_eventual: bool,
    ) -> Result<DeletedObjects> {
        let all = request.0;
        check_count("keys", all.len(), PAGE_MAX)?;
        if all.len() > 1 && !all.iter().any(|it| self.names_version(&it.0)) {
            match self.commit_deletions(&all).await {
                Ok(deleted) => return Ok(deleted),
                Err(error) if error.outcome() == Outcome::Unknown => return Err(error),
                Err(_) => {}
            }
        }
        // Older versions go first, so that none is restored only to be deleted again.
        let mut order: Vec<usize> = (0..all.len()).collect();
        order.sort_by_key(|at| all[*at].0.version);
        let mut results: Vec<_> = all.iter().map(|_| Ok(None)).collect();
        let mut commit = Commit::default();
        for at in order {
            self.files.caller.check_may_continue()?;
            if is_eventual && self.names_version(&all[at].0) {
                results[at] = Err(Error::unsupported(
                    "a version cannot be deleted in an eventual zone, because each site has its own \
                     versions; delete the key, or copy an earlier version over it",
                ));
                continue;
            }
            results[at] = match self.commit_deletions(&all[at..=at]).await {
                Err(error) if all.len() > 1 => Err(error),
                deleted => {
                    let mut deleted = deleted?;
                    commit = deleted.1;
                    deleted.0.remove(0)
                }
            };
        }
        Ok(DeletedObjects(results, commit))
    }

    fn names_version(&self, name: &ObjectName) -> bool {
        name.version.is_some() && self.uses_history(name)
    }

    fn commit_deletions<'a>(&'a self, all: &'a [Deletion]) -> Compiled<'a, DeletedObjects> {
        Box::pin(async move {
            for attempt in 0..ATTEMPTS_MAX {
                let mut tx = Tx::begin(&self.files.caller, attempt);
                let markers = match self.stage(&mut tx, all).await {
                    Err(_) if tx.is_torn() && attempt < TORN_MAX => continue,
                    staged => staged?,
                };
                match self.prune(&mut tx, all).await {
                    // A file may have arrived in a directory that was empty.
                    Err(_) if attempt < TORN_MAX => continue,
                    pruned => pruned?,
                };
                if let Some(committed) = Box::pin(tx.commit(Durability::Sync)).await? {
                    // Concurrent deletions of a directory's last files each saw the other's file.
                    // A directory that still stays is empty, so S3 does not show it.
                    let mut tx = Tx::begin(&self.files.caller, 0);
                    if self.prune(&mut tx, all).await.unwrap_or(false) {
                        _ = Box::pin(tx.commit(Durability::Relaxed)).await;
                    }
                    let id = |marker| match marker {
                        Marker::None => None,
                        Marker::Added => Some(committed.revision.0),
                        Marker::Hidden(id) => Some(id),
                    };
                    let results = markers.into_iter().map(id).map(Ok).collect();
                    return Ok(DeletedObjects(results, Commit::at(committed.revision.0)));
                }
                tokio::task::yield_now().await;
            }
            Err(busy(&self.path))
        })
    }

    async fn stage(&self, tx: &mut Tx<'_>, all: &[Deletion]) -> Result<Vec<Marker>> {
        tx.depends_on_path();
        let mut markers = Vec::new();
        for deletion in all {
            let path = self.path_of(&deletion.0.key)?;
            let place = self.locate(&*tx, &path).await?;
            markers.push(if !self.sees(Action::Delete, &place).await? {
                Marker::None
            } else if self.names_version(&deletion.0) {
                Box::pin(self.hide_version(tx, deletion, &place)).await?
            } else {
                self.delete_latest(tx, deletion, &place).await?
            });
        }
        Ok(markers)
    }

    async fn delete_latest(
        &self,
        tx: &mut Tx<'_>,
        deletion: &Deletion,
        place: &ResolvedPath<'_>,
    ) -> Result<Marker> {
        let (name, condition) = deletion;
        let Some(ino) = inode_of(&name.key, place) else {
            return Ok(Marker::None);
        };
        let Some(object) = guarded_object(tx, ino).await? else {
            return Ok(Marker::None);
        };
        check(condition, Some(&object))?;
        if name.key.ends_with('/') {
            set_metadata_of(tx, place, &[(DESCRIPTION_KEY.to_owned(), None)]).await?;
            return Ok(Marker::None);
        }
        remove(tx, &place.path, false).await?;
        Ok(if self.shows_versions {
            Marker::Added
        } else {
            Marker::None
        })
    }

    async fn hide_version(
        &self,
        tx: &mut Tx<'_>,
        deletion: &Deletion,
        place: &ResolvedPath<'_>,
    ) -> Result<Marker> {
        let (name, condition) = deletion;
        let history = History::of(self, tx.view(), place).await?;
        let Some(mut history) = history.filter(|_| !name.key.ends_with('/')) else {
            return Ok(Marker::None);
        };
        history.guard(tx).await?;
        let Some((event, is_latest)) = history.find(name.version).await? else {
            return Ok(Marker::None);
        };
        history.permit(Action::Delete, &event).await?;
        let object = history.object(&event, is_latest).await?;
        check(condition, Some(&object))?;
        self.ask_hooks("delete", place.path.to_string(), None, object.size)
            .await?;
        let older = history.before(event.id).await?;
        history.hide(tx, &event, older.as_ref(), is_latest).await?;
        if is_latest
            && let Some(older) = &older
            && let Some(state) = &older.state
        {
            history.permit(Action::Read, older).await?;
            let restore = Put {
                bucket: self.clone(),
                key: name.key.clone(),
                content: Arc::new(Stored::of_the_past(&state.record)?),
                source: Some(source(
                    SourceKind::Restore,
                    older.ino,
                    state,
                    place.path.to_string(),
                )),
                description: history.object(older, true).await?.description,
                condition: Condition::default(),
            };
            restore.apply(tx).await?;
        } else if is_latest && inode_of(&name.key, place).is_some() {
            remove(tx, &place.path, false).await?;
        }
        Ok(if event.state.is_none() {
            Marker::Hidden(event.id)
        } else {
            Marker::None
        })
    }

    /// Removes the implied directories of these keys that are empty, and returns whether there were
    /// any. A directory stays if somebody has given it metadata, roles or a quota.
    async fn prune(&self, tx: &mut Tx<'_>, all: &[Deletion]) -> Result<bool> {
        let (mut pending, mut pruned) = (BTreeSet::new(), false);
        if !self.keeps_directories {
            pending.extend(
                all.iter()
                    .filter_map(|it| Some(it.0.key.rsplit_once('/')?.0)),
            );
        }
        while let Some(key) = pending.pop_last() {
            let path = path::join(&self.path, key);
            let place = self.locate(&*tx, &path).await?;
            let is_named = all.iter().any(|it| it.0.key.strip_suffix('/') == Some(key));
            if let Some(ino) = inode_of("/", &place)
                && is_empty(tx, ino).await?
                && self.is_dispensable(tx, &place).await?
                && tx.metadata_keys(ino).await?.contains(IMPLIED_KEY)
                && (is_named || self.emptied_alone(ino).await?)
            {
                remove(tx, &path, true).await?;
                pending.extend(key.rsplit_once('/').map(|it| it.0));
                pruned = true;
            }
        }
        Ok(pruned)
    }

    /// Returns whether the caller's session made all removals from a directory. Those of another
    /// session could not be undone once the directory is gone.
    async fn emptied_alone(&self, directory: u64) -> Result<bool> {
        let (view, actor) = (self.view(), self.files.caller.actor());
        let page = view
            .scan(keys::dentries_history(directory, None), REMOVALS_MAX)
            .await?;
        let revisions =
            BTreeSet::from_iter(page.entries.iter().map(|it| keys::last_number(&it.key)));
        for revision in revisions {
            let Some(row) = view.get(&keys::log(Revision(revision))).await? else {
                continue;
            };
            let record: LogRecord = records::decode(row.bytes)?;
            if record.actor != actor
                || record.session.as_deref() != self.files.context().session.as_deref()
            {
                return Ok(false);
            }
        }
        Ok(!page.more)
    }

    /// Removes the bucket, with the empty directories in it.
    pub async fn remove(&self) -> Result<()> {
        self.files.check_may(Action::Delete, &self.path).await?;
        let not_empty = || {
            Error::not_empty(
                "the bucket is not empty; delete its objects, versions, links and mounts first",
            )
        };
        let first = ListObjects {
            versions: true,
            limit: 1,
            ..ListObjects::default()
        };
        let first = self.list(first).await?;
        if !first.entries.is_empty() || !first.mounts.is_empty() {
            return Err(not_empty());
        }
        let mut options = ListOptions {
            recursive: true,
            ..ListOptions::default()
        };
        // A directory is removed once the listing has left it.
        let (mut open, mut steps) = (vec![self.path.clone()], Vec::new());
        let step = |path| Step::Custom(Box::new(RemoveDirectory(path)));
        loop {
            let page = self.files.list(&self.path, options.clone()).await?;
            for entry in page.entries {
                if entry.kind != FileKind::Directory {
                    return Err(not_empty());
                }
                while let Some(left) = open.pop_if(|it| !path::is_within(&entry.path, it)) {
                    steps.push(step(left));
                }
                open.push(entry.path);
                if steps.len() >= DIRECTORIES_MAX {
                    self.files
                        .run_all(&std::mem::take(&mut steps), Durability::Relaxed)
                        .await?;
                }
            }
            options.cursor = page.next;
            if options.cursor.is_none() {
                steps.extend(open.into_iter().rev().map(step));
                return self.files.run_all(&steps, Durability::Sync).await.map(drop);
            }
        }
    }
}

/// The step that removes an empty directory, unless it is a mount point.
struct RemoveDirectory(String);

#[async_trait::async_trait]
impl CustomStep for RemoveDirectory {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        let entry = tx.resolve(&self.0, false).await?.found()?;
        if entry.kind == MOUNT {
            return Err(mounted(&self.0));
        }
        remove(tx, &self.0, true).await.map(|()| None)
    }
}
