//! Operations on directory entries and custom metadata that are addressed by inode number.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Result};
use nexus_macros::compile_once;
use nexus_service_api::Action;

use crate::files::read::stat_of;
use crate::session::Session;
use crate::steps::{ByInode, Child, Step, no_such_key};
use crate::types::{At, Changed, DirEntry, Ino, KeyPresence, NewInode, Replace, Stat};

#[compile_once]
impl Session {
    /// Creates a file, a directory or a symbolic link under an unused name.
    ///
    /// # Errors
    ///
    /// `AlreadyExists`, `NotFound` if the parent no longer exists, `WrongType` if it is not a
    /// directory, `LimitExceeded` if the name is too long, and `PermissionDenied`.
    pub async fn make_at(
        &self,
        parent: Ino,
        name: &str,
        new: NewInode,
        durability: Durability,
    ) -> Result<Stat> {
        let step = ByInode::Make {
            at: child(parent, name),
            new,
            content: Arc::new(self.zone.content.nothing()),
        };
        Ok(self.run_for_mount(step, durability).await?.into_stat())
    }

    /// Removes the name of a file or link.
    ///
    /// # Errors
    ///
    /// `NotFound`, `WrongType` for a directory, `PermissionDenied`.
    pub async fn unlink_at(
        &self,
        parent: Ino,
        name: &str,
        durability: Durability,
    ) -> Result<Changed> {
        self.remove_at(parent, name, false, durability).await
    }

    /// Removes a directory, which must be empty.
    ///
    /// # Errors
    ///
    /// `NotEmpty`, `WrongType` for a file; as [`unlink_at`](Self::unlink_at).
    pub async fn rmdir_at(
        &self,
        parent: Ino,
        name: &str,
        durability: Durability,
    ) -> Result<Changed> {
        self.remove_at(parent, name, true, durability).await
    }

    async fn remove_at(
        &self,
        parent: Ino,
        name: &str,
        directory: bool,
        durability: Durability,
    ) -> Result<Changed> {
        let step = ByInode::Remove {
            at: child(parent, name),
            directory,
        };
        self.caller.run(Step::ByInode(step), durability).await
    }

    /// Moves an entry, like [`rename`](Self::rename). An open file that replaces another file is
    /// flushed first.
    ///
    /// # Errors
    ///
    /// As [`rename`](Self::rename), and as [`Handle::flush`](super::Handle::flush).
    pub async fn rename_at(
        &self,
        from: (Ino, &str),
        to: (Ino, &str),
        replace: Replace,
        durability: Durability,
    ) -> Result<Changed> {
        if replace == Replace::Allow {
            self.write_back_to_replace(from, to).await?;
        }
        let step = ByInode::Rename {
            from: child(from.0, from.1),
            to: child(to.0, to.1),
            replace,
        };
        self.run_for_mount(step, durability).await
    }

    async fn run_for_mount(&self, step: ByInode, durability: Durability) -> Result<Changed> {
        let changed = self.caller.run(Step::ByInode(step), durability).await?;
        self.log_warnings(&changed.warnings);
        Ok(changed)
    }

    /// Logs the warnings of new readers, which a mount cannot pass on to its program.
    pub(super) fn log_warnings(&self, warnings: &[String]) {
        for warning in warnings {
            let actor = self.context().principal.actor_in_tree();
            tracing::warn!(actor, warning, "a mount's change may have widened access");
        }
    }

    async fn write_back_to_replace(&self, from: (Ino, &str), to: (Ino, &str)) -> Result<()> {
        let view = self.zone.view(At::Latest).await?;
        if let Some((moved, _)) = view.dentry(from.0.0, from.1).await?
            && let Some(file) = self.zone.handles.get(moved.ino)
            && view.dentry(to.0.0, to.1).await?.is_some()
        {
            file.write_back(self).await?;
        }
        Ok(())
    }

    /// Creates a hard link to a file or symbolic link. The attributes include an open file's
    /// unflushed changes, as those of [`getattr`](Self::getattr) do.
    ///
    /// # Errors
    ///
    /// The same as [`hard_link`](Self::hard_link), and `NotFound` for an open but unlinked file.
    pub async fn link_at(
        &self,
        ino: Ino,
        parent: Ino,
        name: &str,
        durability: Durability,
    ) -> Result<Stat> {
        let step = ByInode::Link {
            ino: ino.0,
            at: child(parent, name),
        };
        let linked = self.run_for_mount(step, durability).await?.into_stat();
        let Some(file) = self.zone.handles.get(ino.0) else {
            return Ok(linked);
        };
        // A remote mount takes the change time for that of the commit, and so of the directory.
        Ok(Stat {
            changed: linked.changed,
            ..file.stat(&self.zone).await?
        })
    }

    /// Returns the inode that has a name, if that is known without asking a store. It checks no
    /// permission, so use it only to confirm the result of an earlier [`lookup`](Self::lookup).
    #[doc(hidden)]
    #[must_use]
    pub fn cached_entry(&self, parent: Ino, name: &str) -> Option<Ino> {
        let (dentry, _) = self.zone.cached_dentry(parent.0, name)??;
        Some(Ino(dentry.ino))
    }

    /// Returns the directory that holds an inode's first name. The root is its own parent.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn parent_of(&self, ino: Ino) -> Result<Ino> {
        let (_, chain) = self.caller.permit_inode(Action::Stat, ino).await?;
        let above = chain.len().saturating_sub(2);
        Ok(Ino(chain[above]))
    }

    /// Works like [`readdir`](Self::readdir), and adds the attributes of each entry that still
    /// exists.
    ///
    /// # Errors
    ///
    /// As [`readdir`](Self::readdir).
    pub async fn readdir_plus(
        &self,
        dir: Ino,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Vec<DirEntry>> {
        let mut entries = self.readdir(dir, after, limit).await?;
        self.add_attributes(&mut entries).await?;
        Ok(entries)
    }

    /// Adds the attributes of each entry that still exists.
    pub(super) async fn add_attributes(&self, entries: &mut [DirEntry]) -> Result<()> {
        let inos: Vec<u64> = entries.iter().map(|entry| entry.ino.0).collect();
        let view = self.zone.view(At::Latest).await?;
        let inodes = view.inodes(&inos).await?;
        for (entry, inode) in entries.iter_mut().zip(inodes) {
            entry.stat = match (self.zone.handles.get(entry.ino.0), inode) {
                (Some(file), _) => Some(file.stat(&self.zone).await?),
                (None, Some(inode)) => Some(stat_of(&view, entry.ino.0, &inode).await?),
                (None, None) => None,
            };
        }
        Ok(())
    }

    /// Returns a custom metadata value of an inode.
    ///
    /// # Errors
    ///
    /// `NotFound` for a key without a value, `PermissionDenied`.
    pub async fn metadata_value(&self, ino: Ino, key: &str) -> Result<Bytes> {
        self.caller.permit_inode(Action::Read, ino).await?;
        let view = self.zone.view(At::Latest).await?;
        let found = view.metadata_value(ino.0, key).await?;
        found.ok_or_else(|| no_such_key(key))
    }

    /// Returns the custom metadata keys of an inode, including tags.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`, and any error from the metastore.
    pub async fn metadata_keys(&self, ino: Ino) -> Result<Vec<String>> {
        self.caller.permit_inode(Action::Read, ino).await?;
        let view = self.zone.view(At::Latest).await?;
        let all = view.metadata_of(ino.0).await?;
        Ok(all.into_keys().collect())
    }

    /// Sets a custom metadata value of an inode, or removes it.
    ///
    /// # Errors
    ///
    /// `AlreadyExists` or `NotFound` if the condition `must` does not hold. Otherwise the same as
    /// [`set_metadata`](Self::set_metadata).
    pub async fn set_metadata_value(
        &self,
        ino: Ino,
        key: &str,
        value: Option<Bytes>,
        must: KeyPresence,
        durability: Durability,
    ) -> Result<Changed> {
        crate::files::meta::check_no_tag(key)?;
        let step = ByInode::SetMetadata {
            ino: ino.0,
            key: key.to_owned(),
            value,
            must,
        };
        self.caller.run(Step::ByInode(step), durability).await
    }
}

fn child(parent: Ino, name: &str) -> Child {
    Child {
        parent: parent.0,
        name: name.to_owned(),
    }
}
