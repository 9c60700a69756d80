//! Helpers that all steps share: checking permissions, finding the parent of a new name, creating
//! an inode, and logging a change.

use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::Action;
use nexus_service_api::helpers::is_permitted;

use super::make;
use crate::errors::{holds_no_content, not_a_directory, not_found};
use crate::forks::{in_part, part_of};
use crate::log::ChangeKind;
use crate::path;
use crate::records::{ChangeRecord, DentryRecord, InodeRecord, kind_code};
use crate::resolve::{End, ResolvedPath};
use crate::tx::Tx;
use crate::types::FileKind;

/// An existing parent directory and a name to create in it.
pub struct Slot {
    pub parent: u64,
    pub name: String,
}

#[nexus_macros::declare_send]
impl Tx<'_> {
    pub async fn resolve<'p>(&self, path: &'p str, follow: bool) -> Result<ResolvedPath<'p>> {
        self.caller.resolve(self, path, follow).await
    }

    /// Checks that the caller may perform `action` on a resolved path.
    pub async fn permit(&self, action: Action, place: &ResolvedPath<'_>) -> Result<()> {
        self.caller.permit_at(action, place).await?;
        match (action, &place.end) {
            (Action::Delete, End::Found(entry)) if entry.is_dir() => {
                self.permit_moving_quota(entry.ino, &place.path).await
            }
            _ => Ok(()),
        }
    }

    /// Requires an administrator if an entry that is moved or removed has a quota, because a
    /// directory that is created in its place would have none.
    pub async fn permit_moving_quota(&self, ino: u64, path: &str) -> Result<()> {
        if !self.tree().quotas_of(ino).is_empty() && !is_permitted(self.caller.administer().await)?
        {
            return Err(Error::denied(
                "only an administrator can remove or move a directory that has a quota; remove its contents instead",
            )
            .with("path", path));
        }
        Ok(())
    }

    /// Checks `action` on everything below a resolved path, if it is a directory.
    pub async fn permit_below(&self, action: Action, place: &ResolvedPath<'_>) -> Result<()> {
        if place.kind() != Some(FileKind::Directory) {
            return Ok(());
        }
        self.caller
            .permit_below(action, &place.path, &place.chain)
            .await
    }

    /// Returns the parent directory and name for a path that does not exist yet. If `parents` is
    /// set, it creates missing ancestors.
    pub async fn slot(&mut self, place: &ResolvedPath<'_>, parents: bool) -> Result<Slot> {
        let End::Missing(missing) = place.end else {
            return Err(place.obstacle());
        };
        let mut parent = *place.chain.last().expect("a chain begins with the root");
        let depth = path::names(&place.path).count() - missing;
        if missing > 1 && !parents {
            let (directory, _) = path::split(&place.path).expect("a missing place has a name");
            return Err(not_found(directory).with(
                "hint",
                "create the parent directory first, or use the parents option (-p)",
            ));
        }
        if missing > 1 {
            Box::pin(self.check_missing_parents(place, missing - 1)).await?;
        }
        let mut names = path::names(&place.path).skip(depth);
        let mut so_far = format!(
            "/{}",
            path::names(&place.path)
                .take(depth)
                .collect::<Vec<_>>()
                .join("/")
        );
        let mut made = Vec::new();
        for _ in 1..missing {
            let name = names.next().expect("counted");
            so_far = path::join(&so_far, name);
            let chain = [&place.chain[..], &made].concat();
            self.caller.permit(Action::Create, &so_far, &chain).await?;
            parent =
                make::make_directory(self, parent, name, &so_far, make::DIRECTORY_MODE).await?;
            made.push(parent);
        }
        let name = names.next().expect("counted").to_owned();
        Ok(Slot { parent, name })
    }

    /// Returns the parent directory and name of an existing path, or `None` for the root.
    pub fn name_of<'s>(place: &'s ResolvedPath<'_>) -> Option<(u64, &'s str)> {
        let (_, name) = path::split(&place.path)?;
        let parent = place.chain.len().checked_sub(2)?;
        Some((place.chain[parent], name))
    }

    /// Allocates a number for a new inode in the directory `parent`.
    pub async fn new_ino(&self, parent: u64) -> Result<u64> {
        let fresh = match self.reserved_ino {
            Some(ino) => ino,
            None => self.tree().inos.next(&*self.tree().metastore).await?,
        };
        Ok(in_part(part_of(parent), fresh))
    }

    /// Returns the record for a new inode that this caller owns.
    pub fn blank(&self, kind: FileKind, mode: u32, parent: u64, name: &str) -> InodeRecord {
        InodeRecord {
            kind: kind_code(kind),
            mode: mode & 0o7777,
            owner: self.caller.actor(),
            links: 1,
            created: self.now.0,
            modified: self.now.0,
            changed: self.now.0,
            parent,
            name: name.to_owned(),
            ..InodeRecord::default()
        }
    }

    /// Creates an inode from a [`blank`](Self::blank) record, and links it under the name in the
    /// record.
    pub async fn create_named(&mut self, ino: u64, record: InodeRecord) -> Result<u64> {
        let (parent, name) = (record.parent, record.name.clone());
        let dentry = DentryRecord::of(ino, &record);
        self.create_inode(ino, record);
        self.set_name(parent, &name, Some(dentry)).await?;
        Ok(ino)
    }

    /// Turns a file that this transaction has created into a named pipe or a socket, unless the
    /// type bits in `special` are 0.
    pub async fn set_special(&mut self, ino: u64, special: u32) -> Result<()> {
        let record = self.inode_mut(ino).await?;
        if record.special == special {
            return Ok(());
        }
        if record.size > 0 {
            return Err(holds_no_content(&record.name));
        }
        record.special = special;
        let (parent, name) = (record.parent, record.name.clone());
        let dentry = DentryRecord::of(ino, record);
        self.set_name(parent, &name, Some(dentry)).await
    }

    /// Returns the resolved path and the inode of a directory that the caller may write to. The
    /// commit requires that the directory still exists.
    pub async fn writable_directory(&mut self, path: &str) -> Result<(String, u64)> {
        self.depends_on_path();
        let place = self.resolve(path, true).await?;
        self.permit(Action::Write, &place).await?;
        let directory = place.found()?.ino;
        if place.kind() != Some(FileKind::Directory) {
            return Err(not_a_directory(&place.path));
        }
        self.inode(directory).await?;
        Ok((place.path.into_owned(), directory))
    }

    /// Records a change of an inode for the operation log.
    pub fn note(
        &mut self,
        kind: ChangeKind,
        path: &str,
        ino: u64,
        parent: u64,
    ) -> &mut ChangeRecord {
        let mut change = ChangeRecord {
            kind: kind.code(),
            path: path.to_owned(),
            ino,
            parent,
            ..ChangeRecord::default()
        };
        if let Some(record) = self.loaded_inode(ino) {
            change.file_kind = record.kind;
            change.version = record.version;
            change.etag = record.etag.clone();
            change.size = record.size;
        }
        self.record(change)
    }
}

/// Updates the version, times and author of an inode whose content changed.
pub(crate) fn touch_content(record: &mut InodeRecord, now: Timestamp, author: String) {
    record.begin_version(record.version + 1);
    record.modified = now.0;
    record.changed = now.0;
    set_author(record, author);
}

/// Sets the author of the newest version. The owner is stored as an empty string.
pub fn set_author(record: &mut InodeRecord, author: String) {
    record.author = if author == record.owner {
        String::new()
    } else {
        author
    };
}
