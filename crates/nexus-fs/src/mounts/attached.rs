//! Attached stores: external buckets and folders that appear in the tree and keep their own layout.
//!
//! An attached store is a directory whose names and contents also exist in an external store. Its
//! objects become files of the zone on demand, so they support the ordinary file operations. The
//! code and the API call such a store "mounted".
//!
//! * [`listing`]: before a directory's entries are read, the changes in the store are imported
//!   ([`import`]), unless the directory was listed recently. The imported entries are ordinary
//!   rows, and the log names the store as the program that changed them.
//! * A file's content stays in the store until it is changed through the zone. It is then copied
//!   into the zone first, so that history keeps it.
//! * [`write_through`]: before a transaction commits, its changes are applied to the store, on the
//!   condition that the store still has the state that the transaction read.
//! * [`intents`]: before that, the zone records each intended change and its author. If the commit
//!   never happens, recovery ([`recovery`]) checks the store and commits, under that author, the
//!   changes that reached it.

use std::collections::BTreeSet;
use std::sync::Arc;

use nexus_api::StoreMount;
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Action, Target};
use nexus_store_api::OpenExternal;

use crate::Etag;
use crate::external::External;
use crate::files::list::{PAGE, Walk};
use crate::path;
use crate::session::Session;
use crate::steps::{Step, not_a_directory};
use crate::types::{At, Changed, FileKind, MkdirOptions, RemoveOptions};
use crate::view::View;
use crate::zone::Zone;

mod directories;
mod folder_moves;
mod following;
mod health;
mod import;
mod intents;
mod listing;
mod moves;
mod names;
mod naming;
mod preconditions;
mod reading;
mod recovery;
pub(crate) mod registry;
mod sync;
mod write_through;

use listing::Dir;
use registry::AttachedStores;
pub use registry::NewStoreMount;
pub(crate) use registry::without_write_through;
pub use sync::SyncCursor;

/// Returns whether a change was refused because an attached store cannot apply it in one step.
pub(crate) fn is_unsupported_in_store(refused: &Error) -> bool {
    refused.kind() == Kind::Unsupported && refused.fact("store").is_some()
}

/// An entry of a tree that is removed one entry at a time.
pub(crate) struct Removal {
    path: String,
    ino: u64,
    /// The etag of a file when it was listed.
    etag: Option<Etag>,
}

impl Removal {
    fn top(path: &str, ino: u64) -> Self {
        let (path, etag) = (path.to_owned(), None);
        Self { path, ino, etag }
    }

    async fn of(view: View<'_>, path: String, ino: u64) -> Result<Self> {
        let etag = match view.inode(ino).await? {
            Some(inode) if !inode.record.is_dir() => inode.record.content_etag()?,
            _ => None,
        };
        Ok(Self { path, ino, etag })
    }
}

#[compile_once]
impl Zone {
    /// Enables attached stores and loads those that are already attached. `stores` opens them.
    ///
    /// # Errors
    ///
    /// Any error from the metastore. The stores themselves are opened on first use, or in the
    /// background if an interrupted change needs recovery.
    pub async fn serve_external(&self, stores: Arc<dyn OpenExternal>) -> Result<()> {
        let attached = AttachedStores::load(&self.shared.tree, stores).await?;
        let attached = Arc::new(attached);
        let known = Arc::clone(&attached) as Arc<dyn External>;
        let first = self.shared.content.external.set(known).is_ok();
        if !first || self.shared.attached.set(Arc::clone(&attached)).is_err() {
            return Err(Error::conflict(
                "attached stores are already enabled for this zone",
            ));
        }
        attached.recover_in_background();
        Ok(())
    }

    /// Lists the attached stores without enabling or opening them.
    #[doc(hidden)]
    pub async fn list_external(&self, stores: Arc<dyn OpenExternal>) -> Result<Vec<StoreMount>> {
        AttachedStores::load(&self.shared.tree, stores)
            .await?
            .list()
            .await
    }

    /// Begins to import in the background the changes of the stores that have a change feed.
    pub fn follow_external(&self) {
        if let Some(stores) = self.shared.attached.get() {
            stores.follow();
        }
    }

    /// Counts the attached stores that could not be reached when they were last used.
    #[must_use]
    pub fn unreachable_stores(&self) -> usize {
        let mounts = self.shared.attached.get().map(|stores| stores.all());
        mounts
            .iter()
            .flatten()
            .filter(|mount| mount.outage.lock().is_some())
            .count()
    }

    /// Makes every attached store reopen on its next use, with the credentials current at that
    /// time.
    pub async fn reopen_external(&self) {
        let mounts = self.shared.attached.get().map(|stores| stores.all());
        for mount in mounts.unwrap_or_default() {
            *mount.store.lock().await = None;
        }
    }
}

#[compile_once]
impl Session {
    /// Attaches a bucket or folder at a directory, which is created if it does not exist.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without administrator rights, `NotEmpty` if the directory has entries,
    /// and `AlreadyExists` if a store is attached at or above it. Errors from [`OpenExternal`] and
    /// from the store are passed on.
    pub async fn mount_store(&self, path: &str, new: NewStoreMount) -> Result<StoreMount> {
        let stores = self.stores().await?;
        let path = path::normalize(path)?;
        if path == "/" {
            return Err(Error::invalid(
                "a store cannot be attached at the root; choose a directory below it",
            ));
        }
        let store = stores.open(&new).await?;
        let options = MkdirOptions {
            parents: true,
            exist_ok: true,
            ..MkdirOptions::default()
        };
        let mut caveats = self.mkdir(path, options).await?.warnings;
        let view = self.view(At::Latest).await?;
        let found = self
            .resolve_permitted(&view, Action::Write, path, false)
            .await?;
        if found.place.kind() != Some(FileKind::Directory) {
            return Err(not_a_directory(path));
        }
        if stores.is_within(&found.place.chain) {
            return Err(Error::already_exists(
                "a store is already attached at or above this directory; choose another \
                 directory",
            )
            .with("path", path));
        }
        let (children, _) = view.children(found.ino, None, 1).await?;
        if !children.is_empty() {
            return Err(Error::not_empty(
                "a store can be attached only at an empty directory; choose another",
            )
            .with("path", path));
        }
        caveats.extend(store.caveats().iter().map(ToString::to_string));
        stores.mount(found.ino, new, store).await?;
        stores.follow();
        Ok(StoreMount {
            caveats,
            ..stores.of(path, found.ino).await?
        })
    }

    /// Lists the attached stores.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without administrator rights.
    pub async fn mounted_stores(&self) -> Result<Vec<StoreMount>> {
        self.stores().await?.list().await
    }

    /// Returns the inode numbers of the directories of attached stores that may have entries which the
    /// zone has not imported, because they have not been listed to their end.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without administrator rights.
    #[doc(hidden)]
    pub async fn unlisted_directories(&self) -> Result<BTreeSet<u64>> {
        self.caller.administer().await?;
        let stores = self.zone.attached.get();
        Ok(stores.map(|stores| stores.unlisted()).unwrap_or_default())
    }

    /// Contacts all attached stores, so that [`mounted_stores`](Self::mounted_stores) shows their
    /// current problems.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without administrator rights.
    pub async fn check_stores(&self) -> Result<()> {
        let stores = self.stores().await?;
        let mounts = stores.all();
        let probes = Vec::from_iter(mounts.iter().map(|mount| stores.probe(mount)));
        futures::future::join_all(probes).await;
        Ok(())
    }

    /// Detaches a store and removes its directory from the tree. Nothing is deleted in the store.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without administrator rights, and `NotFound` if no store is attached
    /// there.
    pub async fn unmount_store(&self, path: &str) -> Result<StoreMount> {
        let stores = self.stores().await?;
        let path = path::normalize(path)?;
        let view = self.view(At::Latest).await?;
        let found = self
            .resolve_permitted(&view, Action::Write, path, false)
            .await?;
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
        registry::without_write_through(self.caller.run(step, Durability::Sync)).await?;
        Ok(mount)
    }

    /// Copies into the zone the contents at or below `path` that only an attached store has. A copy
    /// elsewhere in the tree must not depend on later changes in that store. Directories are listed
    /// afresh, so that the copy is complete.
    pub(crate) async fn read_into_zone(&self, path: &str) -> Result<()> {
        self.read_tree(path, false).await.map(drop)
    }

    /// Works like [`read_into_zone`](Self::read_into_zone), and returns the entries that the move must
    /// remove once it has copied them.
    pub(crate) async fn read_for_move(&self, path: &str) -> Result<Vec<Removal>> {
        let below = self.read_tree(path, true).await?;
        let view = self.view(At::Latest).await?;
        let found = self
            .resolve_permitted(&view, Action::Delete, path, false)
            .await?;
        let mut removals = vec![Removal::top(path, found.ino)];
        if self.store_directory(found.ino).is_some() {
            removals.extend(below);
        }
        Ok(removals)
    }

    /// Reads a tree into the zone. With `lists`, it returns the entries below `path`.
    async fn read_tree(&self, path: &str, lists: bool) -> Result<Vec<Removal>> {
        let mut below = Vec::new();
        let Some(stores) = self.zone.attached.get().filter(|stores| stores.has_any()) else {
            return Ok(below);
        };
        let view = self.view(At::Latest).await?;
        let found = self
            .resolve_permitted(&view, Action::Read, path, false)
            .await?;
        if found.place.kind() != Some(FileKind::Directory) {
            stores
                .read_into_zone(found.ino, &found.inode.record)
                .await?;
            return Ok(below);
        }
        Box::pin(stores.invalidate_below(found.ino)).await?;
        let mut walk = Walk::begin(self, view, &found.place, true).await?;
        while let Some(entry) = walk.next(PAGE).await? {
            if let Some(inode) = view.inode(entry.ino.0).await? {
                stores.read_into_zone(entry.ino.0, &inode.record).await?;
            }
            if lists {
                // Reading a file into the zone changes its etag, so this looks at the inode again.
                below.push(Removal::of(view, entry.path, entry.ino.0).await?);
            }
        }
        Ok(below)
    }

    /// Checks that a path may be moved by copying and deleting it, which changes its inode numbers.
    pub(crate) async fn check_renumbering(&self, path: &str) -> Result<()> {
        let view = self.view(At::Latest).await?;
        let found = self
            .resolve_permitted(&view, Action::Delete, path, false)
            .await?;
        self.check_tree_removal(found.ino).await?;
        let place = found.place;
        if place.kind() != Some(FileKind::Directory) {
            return Ok(());
        }
        let target = Target {
            path: &place.path,
            inodes: &place.chain,
        };
        self.zone.authorizer.check_renumbering(target).await
    }

    /// Fails before the first change if a store would refuse to remove a part of this directory.
    async fn check_tree_removal(&self, ino: u64) -> Result<()> {
        if let Some(stores) = self.zone.attached.get()
            && let Some(dir) = stores.dir(ino)
        {
            let store = stores.store(&dir.mount).await?;
            store
                .check_tree_removal(dir.prefix.trim_end_matches('/'))
                .await?;
        }
        Ok(())
    }

    /// Makes a recursive removal list a store's directories afresh.
    pub(crate) async fn invalidate_listings(&self, path: &str) -> Result<()> {
        let Some(stores) = self.zone.attached.get().filter(|stores| stores.has_any()) else {
            return Ok(());
        };
        match self.lstat(path, At::Latest).await {
            Ok(stat) if stores.holds(stat.ino.0) => stores.invalidate_below(stat.ino.0).await,
            Err(error) if error.kind() == Kind::Unavailable => Err(error),
            // The removal reports any other error itself, unless it is a repeated request.
            _ => Ok(()),
        }
    }

    /// Lists a path and, if it is a directory of an attached store, everything below it.
    async fn list_removals(&self, path: &str) -> Result<Vec<Removal>> {
        let view = self.view(At::Latest).await?;
        let found = self
            .resolve_permitted(&view, Action::Delete, path, false)
            .await?;
        let mut removals = vec![Removal::top(path, found.ino)];
        if self.store_directory(found.ino).is_none() {
            return Ok(removals);
        }
        let mut walk = Walk::begin(self, view, &found.place, true).await?;
        while let Some(entry) = walk.next(PAGE).await? {
            removals.push(Removal::of(view, entry.path, entry.ino.0).await?);
        }
        Ok(removals)
    }

    fn store_directory(&self, ino: u64) -> Option<Arc<Dir>> {
        self.zone.attached.get()?.dir(ino)
    }

    /// Removes a directory of an attached store one entry at a time, deepest first. A move passes
    /// the entries that it has `copied`, and nothing that is newer is then removed.
    pub(crate) async fn remove_one_by_one(
        &self,
        path: &str,
        options: RemoveOptions,
        copied: Option<Vec<Removal>>,
    ) -> Result<Changed> {
        let is_move = copied.is_some();
        let mut removals = match copied {
            Some(copied) => copied,
            None => self.list_removals(path).await?,
        };
        self.check_tree_removal(removals[0].ino).await?;
        let mut changed = None;
        while let Some(Removal { path, ino, etag }) = removals.pop() {
            self.caller.check_may_continue()?;
            let durability = match removals.is_empty() {
                true => options.durability,
                false => Durability::Relaxed,
            };
            // Only a new listing shows whether another program has added a file meanwhile.
            if let Some(dir) = self.store_directory(ino) {
                dir.invalidate();
            }
            let step = Step::Remove {
                path: path.clone(),
                options: RemoveOptions {
                    if_match: etag.filter(|_| is_move),
                    ..RemoveOptions::default()
                },
                only_directory: false,
            };
            match self.caller.run(step, durability).await {
                // A bucket's folder disappears with the last object in it.
                Err(error) if error.kind() == Kind::NotFound && changed.is_some() => {}
                Err(error) if error.kind() == Kind::NotEmpty && is_move => {
                    return Err(Error::not_empty(
                        "files were added to the directory during its move, so the source was \
                         not removed completely; move the new files, and then remove it",
                    )
                    .with("path", path));
                }
                removed => changed = Some(removed?),
            }
        }
        Ok(changed.expect("the directory itself was there"))
    }

    async fn stores(&self) -> Result<&Arc<AttachedStores>> {
        self.caller.administer().await?;
        self.zone.attached.get().ok_or_else(|| {
            Error::unsupported(
                "this node cannot attach stores; its build or configuration disables them",
            )
        })
    }
}
