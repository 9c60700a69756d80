//! Buckets and folders of others, mounted in their own layout.
//!
//! A mounted store is a directory of the tree whose names and contents another store has, too. What is
//! in it becomes files of the zone as it is asked for, so that all that is possible with files is
//! possible with it:
//!
//! * [`listing`]: before names of such a directory are read, those that have changed in the store are
//!   taken in ([`taking`]), if they were not looked at a moment ago. They are ordinary rows; who changed
//!   them is the store.
//! * A content stays in the store until it is changed through the zone. Then it is read into the zone
//!   first, so that history has it.
//! * [`carrying`]: before a transaction is committed, what it changes in such a directory is done in the
//!   store, on the condition that the store has what the transaction goes by.
//! * [`intents`]: before that, the zone records what is about to be done, and by whom. If the commit never
//!   comes, the store is asked ([`settling`]), and what it has of the change is committed as its author's.

use std::sync::Arc;

use nexus_api::{StoreMount, StoreSync};
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Target};
use nexus_store_api::OpenExternal;

use crate::checkpoint::Checkpoint;
use crate::external::External;
use crate::list::{PAGE, Walk};
use crate::path;
use crate::session::Session;
use crate::steps::{Step, not_a_directory};
use crate::types::{At, Changed, FileKind, MkdirOptions, RemoveOptions};
use crate::zone::Zone;

mod carrying;
mod directories;
mod intents;
mod listing;
mod names;
mod naming;
pub(crate) mod registry;
mod settling;
mod taking;

use registry::MountedStores;
pub use registry::NewStoreMount;
pub(crate) use registry::quietly;

/// Whether a change was refused because a mounted store does not do such at once.
pub(crate) fn is_of_a_store(refused: &Error) -> bool {
    refused.kind() == Kind::Unsupported && refused.fact("store").is_some()
}

#[compile_once]
impl Zone {
    /// Lets stores be mounted, and takes up those that are. `stores` opens them.
    ///
    /// # Errors
    ///
    /// Whatever the metastore answers. The stores themselves are opened when they are asked for,
    /// and in the background where a change was broken off.
    pub async fn serve_external(&self, stores: Arc<dyn OpenExternal>) -> Result<()> {
        let mounted = MountedStores::load(&self.shared.tree, stores).await?;
        let mounted = Arc::new(mounted);
        let known = Arc::clone(&mounted) as Arc<dyn External>;
        let first = self.shared.content.external.set(known).is_ok();
        if !first || self.shared.mounted.set(Arc::clone(&mounted)).is_err() {
            return Err(Error::conflict("the zone has its mounted stores already"));
        }
        mounted.settle_in_background();
        Ok(())
    }

    /// Has every mounted store opened anew at its next use, with the credentials of then.
    pub async fn reopen_external(&self) {
        let mounts = self.shared.mounted.get().map(|stores| stores.all());
        for mount in mounts.unwrap_or_default() {
            *mount.store.lock().await = None;
        }
    }
}

#[compile_once]
impl Session {
    /// Shows a bucket or folder as a directory, which is made if there is none.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without the right to administer; `NotEmpty` for a directory with files,
    /// `AlreadyExists` where a store is mounted; those of [`OpenExternal`] and of the store.
    pub async fn mount_store(&self, path: &str, new: NewStoreMount) -> Result<StoreMount> {
        let stores = self.stores().await?;
        let path = path::normalize(path)?;
        if path == "/" {
            return Err(Error::invalid(
                "a store is mounted on a directory below the root",
            ));
        }
        let store = stores.open(&new).await?;
        let options = MkdirOptions {
            parents: true,
            exist_ok: true,
            ..MkdirOptions::default()
        };
        self.mkdir(path, options).await?;
        let view = self.view(At::Latest).await?;
        let found = self.seek(&view, Action::Write, path, false).await?;
        if found.place.kind() != Some(FileKind::Directory) {
            return Err(not_a_directory(path));
        }
        if stores.is_within(&found.place.chain) {
            return Err(Error::already_exists(
                "a store is mounted there or above; choose another directory",
            )
            .with("path", path));
        }
        let (children, _) = view.children(found.ino, None, 1).await?;
        if !children.is_empty() {
            return Err(Error::not_empty(
                "a store is mounted on an empty directory; choose another",
            )
            .with("path", path));
        }
        stores.mount(found.ino, new, store).await?;
        stores.of(path, found.ino).await
    }

    /// The stores that are mounted.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without the right to administer.
    pub async fn mounted_stores(&self) -> Result<Vec<StoreMount>> {
        self.stores().await?.list().await
    }

    /// Takes a mounted store out of the tree. Nothing is removed from it.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without the right to administer; `NotFound` where none is mounted.
    pub async fn unmount_store(&self, path: &str) -> Result<StoreMount> {
        let stores = self.stores().await?;
        let path = path::normalize(path)?;
        let view = self.view(At::Latest).await?;
        let found = self.seek(&view, Action::Write, path, false).await?;
        let mount = stores.of(path, found.ino).await?;
        stores.unmount(found.ino).await?;
        let options = RemoveOptions {
            recursive: true,
            ..RemoveOptions::default()
        };
        let step = Step::Remove {
            path: path.to_owned(),
            options,
            only_directory: true,
        };
        registry::quietly(self.caller.run(step, Durability::Sync)).await?;
        Ok(mount)
    }

    /// Looks at all that is in a mounted store below a directory, and takes in what others have changed.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without the right to administer; `NotFound` where no store is mounted; those
    /// of the store.
    pub async fn sync_store(&self, path: &str) -> Result<StoreSync> {
        self.sync_store_with(path, &()).await
    }

    /// The same with a checkpoint between two directories.
    ///
    /// # Errors
    ///
    /// As [`sync_store`](Self::sync_store), and those of the checkpoint.
    pub async fn sync_store_with(
        &self,
        path: &str,
        checkpoint: &dyn Checkpoint<StoreSync>,
    ) -> Result<StoreSync> {
        self.compare_with_store(path, Some(checkpoint)).await
    }

    /// The same of one directory's own names; answers the directories in it.
    ///
    /// # Errors
    ///
    /// As [`sync_store`](Self::sync_store).
    pub async fn sync_directory(&self, path: &str) -> Result<StoreSync> {
        self.compare_with_store(path, None).await
    }

    /// With `deep`, of all that is below too.
    async fn compare_with_store(
        &self,
        path: &str,
        deep: Option<&dyn Checkpoint<StoreSync>>,
    ) -> Result<StoreSync> {
        let stores = self.stores().await?;
        let path = path::normalize(path)?;
        let view = self.view(At::Latest).await?;
        let found = self.seek(&view, Action::Write, path, false).await?;
        let mut sync = StoreSync::default();
        let mut dirs = stores.compare(found.ino, &mut sync).await?;
        while let Some(dir) = dirs.pop() {
            self.caller.check_goes_on()?;
            if let Some(checkpoint) = deep {
                checkpoint.reached(&sync).await?;
                dirs.extend(stores.compare(dir, &mut sync).await?);
            } else if let Some(inode) = view.inode(dir).await? {
                sync.directories.push(path::join(path, &inode.record.name));
            }
        }
        sync.directories.sort_unstable();
        Ok(sync)
    }

    /// Reads contents into the zone that only a store has, of a file or of all below a directory: what
    /// is copied elsewhere must not depend on what others do there.
    pub(crate) async fn read_into_zone(&self, path: &str) -> Result<()> {
        let Some(stores) = self.zone.mounted.get().filter(|stores| stores.has_any()) else {
            return Ok(());
        };
        let view = self.view(At::Latest).await?;
        let found = self.seek(&view, Action::Read, path, false).await?;
        if found.place.kind() != Some(FileKind::Directory) {
            return stores.read_into_zone(found.ino, &found.inode.record).await;
        }
        let mut walk = Walk::begin(self, view, &found.place, true).await?;
        while let Some(entry) = walk.next(PAGE).await? {
            if let Some(inode) = view.inode(entry.ino.0).await? {
                stores.read_into_zone(entry.ino.0, &inode.record).await?;
            }
        }
        Ok(())
    }

    /// Asks whether something may be moved by a copy and a removal.
    pub(crate) async fn check_renumbering(&self, path: &str) -> Result<()> {
        let view = self.view(At::Latest).await?;
        let place = self.seek(&view, Action::Delete, path, false).await?.place;
        if place.kind() != Some(FileKind::Directory) {
            return Ok(());
        }
        let target = Target {
            path: &place.path,
            inodes: &place.chain,
        };
        self.zone.authorizer.check_renumbering(target).await
    }

    /// Removes a directory of a mounted store with all that is in it, the deepest first.
    pub(crate) async fn remove_one_by_one(
        &self,
        path: &str,
        options: RemoveOptions,
    ) -> Result<Changed> {
        let view = self.view(At::Latest).await?;
        let found = self.seek(&view, Action::Delete, path, false).await?;
        let mut walk = Walk::begin(self, view, &found.place, true).await?;
        let mut paths = vec![path.to_owned()];
        while let Some(entry) = walk.next(PAGE).await? {
            paths.push(entry.path);
        }
        let step = |path| Step::Remove {
            path,
            options: RemoveOptions::default(),
            only_directory: false,
        };
        let mut changed = None;
        while let Some(path) = paths.pop() {
            self.caller.check_goes_on()?;
            let durability = match paths.is_empty() {
                true => options.durability,
                false => Durability::Relaxed,
            };
            match self.caller.run(step(path), durability).await {
                // A folder of a bucket goes with the last object in it.
                Err(error) if error.kind() == Kind::NotFound && changed.is_some() => {}
                removed => changed = Some(removed?),
            }
        }
        Ok(changed.expect("the directory itself was there"))
    }

    async fn stores(&self) -> Result<&Arc<MountedStores>> {
        self.caller.administer().await?;
        self.zone.mounted.get().ok_or_else(|| {
            Error::unsupported(
                "this node mounts no stores; its build or configuration leaves them out",
            )
        })
    }
}
