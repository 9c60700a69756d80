//! The steps that change names and attributes by inode number, as a mount requests them. The commit
//! is guarded by the inode's location, so authorization uses the path that the inode has at commit
//! time.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::Action;
use smallvec::SmallVec;

use super::attributes;
use super::helpers::Slot;
use super::link::{check_target, free_slot, hard_link_of, make_symlink};
use super::make::make_directory;
use super::remove::remove_place;
use super::rename::rename_place;
use super::write::{create, replace_content};
use crate::content::Stored;
use crate::errors::{in_mounted_zone, is_a_directory};
use crate::log::ChangeKind;
use crate::path;
use crate::places::gone;
use crate::records::{DentryRecord, MOUNT, kind_of};
use crate::resolve::InodeTarget;
use crate::resolve::{End, Names, ResolvedPath, blocked};
use crate::tx::Tx;
use crate::types::{
    FileKind, KeyPresence, MoveOptions, NewInode, NewKind, RemoveOptions, Replace, SetAttributes,
    SpecialFile,
};

/// A name in a directory.
#[derive(Clone, Debug)]
pub struct Child {
    pub parent: u64,
    pub name: String,
}

pub enum ByInode {
    Make {
        at: Child,
        new: NewInode,
        /// The content of a new file.
        content: Arc<Stored>,
    },
    /// Gives an empty file its first content.
    Fill {
        ino: u64,
        content: Arc<Stored>,
    },
    Remove {
        at: Child,
        directory: bool,
    },
    Rename {
        from: Child,
        to: Child,
        replace: Replace,
    },
    Link {
        ino: u64,
        at: Child,
    },
    SetAttributes {
        ino: u64,
        set: SetAttributes,
    },
    SetMetadata {
        ino: u64,
        key: String,
        value: Option<Bytes>,
        must: KeyPresence,
    },
}

pub(super) async fn apply(tx: &mut Tx<'_>, step: &ByInode) -> Result<Option<u64>> {
    match step {
        ByInode::Make { at, new, content } => make(tx, at, new, content).await.map(Some),
        ByInode::Fill { ino, content } => fill(tx, *ino, content).await.map(Some),
        ByInode::Remove { at, directory } => remove(tx, at, *directory).await.map(|()| None),
        ByInode::Rename { from, to, replace } => rename(tx, from, to, *replace).await.map(Some),
        ByInode::Link { ino, at } => {
            let source = place_of(tx, *ino).await?;
            let place = child(tx, at).await?;
            hard_link_of(tx, source, &place).await.map(Some)
        }
        ByInode::SetAttributes { ino, set } => {
            let place = place_of(tx, *ino).await?;
            attributes::set_attributes_of(tx, &place, set)
                .await
                .map(Some)
        }
        ByInode::SetMetadata {
            ino,
            key,
            value,
            must,
        } => {
            let place = place_of(tx, *ino).await?;
            tx.permit(Action::Write, &place).await?;
            check_presence(tx, *ino, key, *must).await?;
            let set = [(key.clone(), value.clone())];
            attributes::set_metadata_of(tx, &place, &set)
                .await
                .map(Some)
        }
    }
}

async fn make(tx: &mut Tx<'_>, at: &Child, new: &NewInode, content: &Stored) -> Result<u64> {
    if let NewKind::Symlink(target) = &new.kind {
        check_target(target)?;
    }
    let place = child(tx, at).await?;
    tx.permit(Action::Create, &place).await?;
    let Slot { parent, name } = free_slot(tx, &place).await?;
    let ino = match &new.kind {
        NewKind::File => create(tx, parent, &name, content, Some(new.mode)).await?,
        NewKind::Directory => {
            Box::pin(tx.warn_of_new_directory(&place, None)).await?;
            make_directory(tx, parent, &name, &place.path, new.mode).await?
        }
        NewKind::Symlink(target) => make_symlink(tx, target, parent, &name).await?,
    };
    let record = tx.inode_mut(ino).await?;
    (record.uid, record.gid) = (new.uid, new.gid);
    if let (NewKind::File, Some(special)) = (&new.kind, SpecialFile::of_mode(new.mode)) {
        tx.set_special(ino, special.type_bits()).await?;
    }
    match &new.kind {
        NewKind::File => drop(tx.note(ChangeKind::FileWrite, &place.path, ino, parent)),
        NewKind::Symlink(_) => drop(tx.note(ChangeKind::SymlinkCreate, &place.path, ino, parent)),
        // `make_directory` has already logged the change.
        NewKind::Directory => {}
    }
    Ok(ino)
}

async fn fill(tx: &mut Tx<'_>, ino: u64, content: &Stored) -> Result<u64> {
    let place = place_of(tx, ino).await?;
    tx.permit(Action::Write, &place).await?;
    let mut record = tx.inode_mut(ino).await?.clone();
    if place.kind() != Some(FileKind::File) || record.size > 0 {
        let error = Error::conflict("another client has written to the new file; write it again");
        return Err(error.with("ino", ino));
    }
    replace_content(tx, &mut record, content).await?;
    let parent = record.parent;
    *tx.inode_mut(ino).await? = record;
    tx.note(ChangeKind::FileWrite, &place.path, ino, parent);
    Ok(ino)
}

async fn remove(tx: &mut Tx<'_>, at: &Child, directory: bool) -> Result<()> {
    let place = child(tx, at).await?;
    if !directory && place.kind() == Some(FileKind::Directory) {
        tx.permit(Action::Delete, &place).await?;
        return Err(is_a_directory(&place.path));
    }
    check_not_mounted(tx, &place).await?;
    remove_place(tx, &place, &RemoveOptions::default(), directory).await?;
    check_not_restricted(tx, &place)
}

/// Refuses to remove a directory that is restricted or has a denial. Programs such as git remove a
/// directory that they have emptied, and one that they create in its place would be open. The
/// removal is staged first, so that its own errors take precedence.
fn check_not_restricted(tx: &Tx<'_>, place: &ResolvedPath<'_>) -> Result<()> {
    let authorizer = &tx.tree().authorizer;
    if place.kind() != Some(FileKind::Directory)
        || !authorizer.may_restrict()
        || !authorizer.restricts(&[place.found()?.ino])?
    {
        return Ok(());
    }
    Err(Error::conflict(
        "a mount does not remove a restricted directory, because a new one of that name would be \
         open; use `nexus rm`",
    )
    .with("path", &place.path)
    .with("busy", true)
    .with("restricted", true))
}

/// Refuses to remove a mount point, as Linux does, so that `rm -r` on a mount does not unmount it.
/// That of a subzone is removed like a directory.
async fn check_not_mounted(tx: &Tx<'_>, place: &ResolvedPath<'_>) -> Result<()> {
    let mounts = &tx.tree().mounts;
    if !matches!(place.end, End::Found(it) if mounts.contains(it.ino) && !mounts.is_subzone(it.ino))
    {
        return Ok(());
    }
    tx.permit(Action::Delete, place).await?;
    Err(
        Error::conflict("the directory is a mount point; use `nexus zones unmount`")
            .with("busy", true),
    )
}

async fn rename(tx: &mut Tx<'_>, from: &Child, to: &Child, replace: Replace) -> Result<u64> {
    let source = child(tx, from).await?;
    tx.permit(Action::Delete, &source).await?;
    let target = child(tx, to).await?;
    let options = MoveOptions {
        replace,
        ..MoveOptions::default()
    };
    let moved = rename_place(tx, &source, &target, &options).await?;
    if replace == Replace::Allow && target.chain != source.chain {
        check_not_restricted(tx, &target)?;
    }
    Ok(moved)
}

async fn check_presence(tx: &mut Tx<'_>, ino: u64, key: &str, must: KeyPresence) -> Result<()> {
    let there = tx.metadata(ino, key).await?.is_some();
    match must {
        KeyPresence::Absent if there => Err(Error::already_exists(
            "the metadata key already has a value",
        )
        .with("key", path::shown(key))),
        KeyPresence::Present if !there => Err(no_such_key(key)),
        _ => Ok(()),
    }
}

pub fn no_such_key(key: &str) -> Error {
    Error::not_found("no such metadata key").with("key", path::shown(key))
}

/// Resolves a name in a directory, without following a symbolic link.
async fn child<'c>(tx: &mut Tx<'_>, at: &'c Child) -> Result<ResolvedPath<'c>> {
    path::check_name(&at.name)?;
    let asked = InodeTarget::child(at.parent, &at.name);
    let (directory, kind, mut chain) = located(tx, at.parent).await?;
    if kind_of(kind)? != FileKind::Directory {
        return Err(asked.without_path(&blocked(&directory)));
    }
    let path = path::join(&directory, &at.name);
    path::normalize(&path).map_err(|error| asked.without_path(&error))?;
    if kind == MOUNT {
        return Err(asked.without_path(&in_mounted_zone(&path, "")));
    }
    let found = Names::dentry(tx, at.parent, &at.name).await?;
    let end = match found {
        Some((dentry, _)) => {
            chain.push(dentry.ino);
            End::Found(dentry)
        }
        None => End::Missing(1),
    };
    Ok(place(asked, path, chain, end))
}

/// Resolves an inode to its path. An unlinked open inode resolves to its former path.
async fn place_of(tx: &mut Tx<'_>, ino: u64) -> Result<ResolvedPath<'static>> {
    let (path, kind, chain) = located(tx, ino).await?;
    let dentry = DentryRecord::new(ino, kind);
    let end = End::Found(dentry);
    Ok(place(InodeTarget::inode(ino), path, chain, end))
}

fn place(asked: InodeTarget<'_>, path: String, chain: Vec<u64>, end: End) -> ResolvedPath<'_> {
    ResolvedPath {
        path: Cow::Owned(path),
        chain: SmallVec::from_vec(chain),
        links: Vec::new(),
        end,
        asked: Some(asked),
    }
}

/// Returns the path of an inode, its kind, and the inodes on the path.
async fn located(tx: &mut Tx<'_>, ino: u64) -> Result<(String, u32, Vec<u64>)> {
    let view = tx.view();
    let found = tx.caller.place_in(&view, ino).await;
    if found
        .as_ref()
        .is_err_and(|error| error.kind() == Kind::NotFound)
    {
        // A concurrent move may be in progress, so allow a retry.
        tx.tear();
    }
    let (path, chain) = found?;
    let inode = view.inode(ino).await?.ok_or_else(|| gone(ino))?;
    Ok((path, inode.record.kind, chain))
}
