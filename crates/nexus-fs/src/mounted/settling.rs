//! Asks a store what has come of intents that are left over, and commits what it has as its author's.
//!
//! Nothing is done in the store here: a change that has not reached it has not happened.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Durability, Kind, Result};
use nexus_store_api::{ExternalObject, ExternalStore};

use super::intents::{Deed, Intent, Version};
use super::listing::Dir;
use super::names::name_of;
use super::registry::{Mounted, MountedStores, quietly};
use super::taking::Seen;
use crate::caller::Caller;
use crate::content::Stored;
use crate::path;
use crate::records::ExternalRecord;
use crate::steps::{CustomStep, Step};
use crate::tx::Tx;
use crate::types::{At, MkdirOptions, RemoveOptions, WriteOptions};

impl MountedStores {
    /// Settles what an earlier run has left over. A start waits for no store.
    pub(super) fn settle_in_background(self: &Arc<Self>) {
        for mount in self.all() {
            let (stores, intents) = (Arc::clone(self), mount.left_over.below(""));
            tokio::spawn(async move {
                for intent in &intents {
                    if let Err(failure) = stores.settle(&mount, intent).await {
                        tracing::warn!(%failure, "a mounted store does not tell what has come of changes that were broken off; the next look at them asks again");
                        return;
                    }
                }
            });
        }
    }

    /// Settles what a look at a directory would take for changes of others: intents in it, and those below
    /// folders that come or go. Answers the names that have to stay as they are, because the store refuses to
    /// tell what has come of theirs.
    pub(super) async fn settle_in(
        &self,
        dir: &Dir,
        seen: &BTreeMap<String, Seen>,
    ) -> Result<Vec<String>> {
        let mut waiting = Vec::new();
        for intent in dir.mount.left_over.below(&dir.prefix) {
            let key = &intent.key[dir.prefix.len()..];
            let below = key.split_once('/');
            let name = name_of(below.map_or(key, |(part, _)| part));
            let folder = name
                .as_deref()
                .filter(|name| below.is_some() && seen.contains_key(*name));
            if let Some(folder) = folder {
                let tree = self.tree()?;
                let view = tree.view(At::Latest).await?;
                if quietly(view.dentry(dir.ino, folder)).await?.is_some() {
                    continue;
                }
            }
            match Box::pin(self.settle(&dir.mount, &intent)).await {
                // A folder that comes may have more in it; the intent waits there.
                Err(error) if error.kind() == Kind::PermissionDenied && folder.is_some() => {}
                Err(error) if error.kind() == Kind::PermissionDenied => {
                    waiting.extend(name.map(Cow::into_owned));
                }
                settled => settled?,
            }
        }
        Ok(waiting)
    }

    async fn settle(&self, mount: &Mounted, intent: &Intent) -> Result<()> {
        let _turn = mount.left_over.turn.lock().await;
        if !mount.left_over.has(intent) {
            return Ok(());
        }
        let store = self.store(mount).await?;
        match quietly(self.commit_if_done(mount, &*store, intent)).await {
            Ok(()) => {}
            Err(error) if matches!(error.kind(), Kind::Unavailable | Kind::PermissionDenied) => {
                return Err(error);
            }
            // Such as with a bucket that is not found: then nobody gets into the directory anyway.
            Err(error) if store.has_folder(&intent.key).await.is_err() => return Err(error),
            // It would keep everybody out of the directory for good.
            Err(failure) => {
                tracing::warn!(%failure, key = ?intent.key, "a change that was broken off cannot be settled; what the store has counts as a change of others");
            }
        }
        self.commit(vec![intent.end()], Durability::Relaxed).await?;
        mount.left_over.remove(intent);
        Ok(())
    }

    async fn commit_if_done(
        &self,
        mount: &Mounted,
        store: &dyn ExternalStore,
        intent: &Intent,
    ) -> Result<()> {
        let Some((root, _)) = self.place_of(mount).await? else {
            return Ok(());
        };
        // The key was made of names.
        let names = intent.key.split('/').filter_map(name_of);
        let path = names.fold(root, |path, name| path::join(&path, &name));
        let Some((step, object)) = self.step_of(store, intent, path.clone()).await? else {
            return Ok(());
        };
        let object = object.map(|object| ExternalRecord {
            mount: mount.number,
            key: object.key,
            etag: object.etag,
            ..ExternalRecord::default()
        });
        let step = Step::Custom(Box::new(Done {
            path,
            before: intent.before,
            step,
            object,
        }));
        let author = Caller {
            tree: self.tree()?,
            context: intent.author.context(),
            distrusts_links: false,
        };
        author.run(step, Durability::Relaxed).await.map(drop)
    }

    /// The step that does in the zone what was intended, and the object that came of it; none if the store
    /// has something else.
    async fn step_of(
        &self,
        store: &dyn ExternalStore,
        intent: &Intent,
        path: String,
    ) -> Result<Option<(Step, Option<ExternalObject>)>> {
        let key = &intent.key;
        let remove = |path| Step::Remove {
            path,
            options: RemoveOptions::default(),
            only_directory: false,
        };
        let (done, step) = match &intent.deed {
            Deed::Delete => (store.head(key).await?.is_none(), remove(path)),
            Deed::RemoveFolder => (!store.has_folder(key).await?, remove(path)),
            Deed::MakeFolder { mode } => {
                let options = MkdirOptions {
                    parents: true,
                    mode: Some(*mode),
                    ..MkdirOptions::default()
                };
                (store.has_folder(key).await?, Step::Mkdir { path, options })
            }
            Deed::Put { etag, size, mode } => {
                let found = store.head(key).await?;
                let Some(object) = found.filter(|object| object.size == *size) else {
                    return Ok(None);
                };
                let content = self.content_of(store, &object).await?;
                let done = content.etag.to_string() == *etag;
                let options = WriteOptions {
                    parents: true,
                    mode: Some(*mode),
                    ..WriteOptions::default()
                };
                let step = Step::Write {
                    path,
                    content: Arc::new(content),
                    options,
                    source: None,
                };
                return Ok(done.then_some((step, Some(object))));
            }
        };
        Ok(done.then_some((step, None)))
    }

    /// Reads an object into the zone: only its hash tells whose it is, and history needs it.
    async fn content_of(
        &self,
        store: &dyn ExternalStore,
        object: &ExternalObject,
    ) -> Result<Stored> {
        let blob = store.get(&object.key, None, Some(&object.etag)).await?;
        let tree = self.tree()?;
        tree.content.store_stream(blob.body, Durability::Sync).await
    }
}

/// A change that a store has. It is made in the zone unless that has gone on since, as it has when a later
/// attempt of the same transaction got through.
struct Done {
    path: String,
    before: Option<Version>,
    step: Step,
    object: Option<ExternalRecord>,
}

#[async_trait]
impl CustomStep for Done {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        let mut there = None;
        if let Ok(dentry) = tx.resolve(&self.path, false).await?.found() {
            there = Some(Version::of(dentry.ino, tx.inode(dentry.ino).await?));
        }
        if there != self.before {
            return Ok(None);
        }
        let ino = self.step.apply(tx).await?;
        if let Some((ino, object)) = ino.zip(self.object.clone()) {
            tx.inode_mut(ino).await?.external = Some(object);
        }
        Ok(ino)
    }
}
