//! Read-only access by inode number to a past state of a zone, which a mount uses to show that
//! state as a directory.

use std::collections::HashMap;
use std::fs::File;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use parking_lot::Mutex;

use super::entries::listed;
use super::gone;
use crate::cache::CachedInode;
use crate::caller::{ContentRead, ReadKind};
use crate::files::list::{add_details, visible};
use crate::files::read::stat_of;
use crate::path;
use crate::records::InodeRecord;
use crate::resolve::InodeTarget;
use crate::resolve::not_found;
use crate::session::Session;
use crate::steps::{is_a_directory, no_such_key, not_a_directory};
use crate::types::{At, DirEntry, Ino, PastContent, Stat, Version};
use crate::view::View;

/// The maximum number of cached directory locations. In a past state they never change.
const DIRECTORIES_MAX: usize = 256;

/// The location that an inode had: its path, and the inodes along that path.
type Located = (String, Vec<u64>);

/// An immutable view of a zone at one revision, addressed by inode number. It is cheap to clone.
///
/// Access is decided as for reads by path, using the path that an inode had at that revision. One
/// case is limited: if a hard-linked file's first name was then in a deleted tree that was still
/// being purged, the file has a path only if one of its other names still exists today.
#[derive(Clone)]
pub struct PastZone {
    session: Session,
    revision: Revision,
    directories: Arc<Mutex<HashMap<u64, Arc<Located>>>>,
}

/// A file in a past state. Like a [`Handle`](super::Handle), it is authorised when it is opened.
pub struct PastFile {
    session: Session,
    ino: Ino,
    inode: Arc<CachedInode>,
}

#[compile_once]
impl Session {
    /// Returns a view of the zone at the point `at`. [`At::Latest`] selects the current revision.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a revision in the future, and `NotFound` for a point before the zone
    /// was created.
    pub async fn as_of(&self, at: At) -> Result<PastZone> {
        self.caller
            .permit(Action::Stat, "/", &[Ino::ROOT.0])
            .await?;
        let revision = self.point(&at).await?;
        let snapshot = PastZone {
            session: self.clone(),
            revision,
            directories: Arc::default(),
        };
        if snapshot.view().inode(Ino::ROOT.0).await?.is_none() {
            return Err(Error::not_found(
                "the zone did not exist yet at this point; choose a later one",
            )
            .with("revision", revision));
        }
        Ok(snapshot)
    }
}

#[compile_once]
impl PastZone {
    /// Returns the revision that this view shows.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the attributes of the entry `name` in a directory.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn lookup(&self, parent: Ino, name: &str) -> Result<Stat> {
        path::check_name(name)?;
        let view = self.view();
        let place = self.place_of(parent).await?;
        let (directory, mut chain) = (&place.0, place.1.clone());
        let path = path::join(directory, name);
        let found = view.dentry(parent.0, name).await?;
        chain.extend(found.map(|(dentry, _)| dentry.ino));
        let asked = InodeTarget::child(parent.0, name);
        self.session
            .caller
            .permit_asked(Action::Stat, asked, (&path, &chain))
            .await?;
        let (dentry, _) = found.ok_or_else(|| not_found(&path))?;
        self.stat(Ino(dentry.ino)).await
    }

    /// Returns the attributes of an inode.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn getattr(&self, ino: Ino) -> Result<Stat> {
        self.permit(Action::Stat, ino).await?;
        self.stat(ino).await
    }

    /// Returns up to `limit` entries of a directory that follow the name `after`, in byte order,
    /// with attributes if `details` is set. The result is empty only at the end of the directory.
    ///
    /// # Errors
    ///
    /// As [`Session::readdir`].
    pub async fn readdir(
        &self,
        dir: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>> {
        if limit == 0 {
            return Err(Error::limit("the limit must be at least 1"));
        }
        let place = self.permit(Action::Stat, dir).await?;
        let (directory, chain) = &*place;
        let view = self.view();
        if !self.inode(dir).await?.record.is_dir() {
            return Err(not_a_directory(directory));
        }
        let mut after = after.map(str::to_owned);
        loop {
            let (children, last) = view.children(dir.0, after.as_deref(), limit).await?;
            let entries = listed(&view, directory, children).await?;
            let mut entries = visible(&self.session, chain, entries).await?;
            if details {
                add_details(&self.session, &view, &mut entries).await?;
            }
            if !entries.is_empty() || last.is_none() {
                return Ok(entries);
            }
            self.session.caller.check_may_continue()?;
            after = last;
        }
    }

    /// Opens a file.
    ///
    /// # Errors
    ///
    /// `NotFound`, `WrongType` for a directory, `PermissionDenied`.
    pub async fn open(&self, ino: Ino) -> Result<PastFile> {
        let place = self.permit(Action::Read, ino).await?;
        let inode = self.inode(ino).await?;
        if inode.record.is_dir() {
            return Err(is_a_directory(&place.0));
        }
        let read = ContentRead::of_file(ReadKind::Open, &place.0, &place.1, &inode.record);
        self.session.caller.admit_read(read.in_past(true)).await?;
        let session = self.session.clone();
        Ok(PastFile {
            session,
            ino,
            inode,
        })
    }

    /// Returns a custom metadata value of an inode.
    ///
    /// # Errors
    ///
    /// `NotFound` for a key without a value, `PermissionDenied`.
    pub async fn metadata_value(&self, ino: Ino, key: &str) -> Result<Bytes> {
        self.permit(Action::Read, ino).await?;
        let found = self.view().metadata_value(ino.0, key).await?;
        found.ok_or_else(|| no_such_key(key))
    }

    /// Returns the custom metadata keys of an inode, including tags.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn metadata_keys(&self, ino: Ino) -> Result<Vec<String>> {
        self.permit(Action::Read, ino).await?;
        let all = self.view().metadata_of(ino.0).await?;
        Ok(all.into_keys().collect())
    }

    /// Returns up to `limit` of the versions that a file had at this revision, newest first.
    ///
    /// # Errors
    ///
    /// `NotFound`, `WrongType` for a directory, `PermissionDenied`, `LimitExceeded` for more than
    /// [`VERSIONS_LIMIT_MAX`](crate::VERSIONS_LIMIT_MAX).
    pub async fn versions(&self, ino: Ino, limit: usize) -> Result<Vec<Version>> {
        let place = self.permit(Action::Read, ino).await?;
        let inode = self.inode(ino).await?;
        self.session
            .versions_down_from(ino, &inode, &place.0, limit)
            .await
    }

    /// Returns the directory that held an inode's first name. The root is its own parent.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn parent_of(&self, ino: Ino) -> Result<Ino> {
        let place = self.permit(Action::Stat, ino).await?;
        let chain = &place.1;
        let above = chain.len().saturating_sub(2);
        Ok(Ino(chain[above]))
    }

    /// Returns the path that an inode had, using the first of its names.
    ///
    /// # Errors
    ///
    /// `NotFound`, `PermissionDenied`.
    pub async fn path_of(&self, ino: Ino) -> Result<String> {
        Ok(self.permit(Action::Stat, ino).await?.0.clone())
    }

    fn view(&self) -> View<'_> {
        View {
            tree: &self.session.zone,
            at: Some(self.revision),
            fresh: false,
            overlay: None,
            baseline: None,
        }
    }

    /// Checks that `action` is permitted on an inode, and returns the inode's location.
    async fn permit(&self, action: Action, ino: Ino) -> Result<Arc<Located>> {
        let place = self.place_of(ino).await?;
        let asked = InodeTarget::inode(ino.0);
        self.session
            .caller
            .permit_asked(action, asked, (&place.0, &place.1))
            .await?;
        Ok(place)
    }

    async fn place_of(&self, ino: Ino) -> Result<Arc<Located>> {
        let place = self.locate(ino).await?;
        place.ok_or_else(|| self.was_not(ino))
    }

    async fn locate(&self, ino: Ino) -> Result<Option<Arc<Located>>> {
        if let Some(place) = self.known(ino) {
            return Ok(Some(place));
        }
        let inode = self.inode(ino).await?;
        if inode.record.is_dir() {
            return self.locate_directory(ino).await;
        }
        let InodeRecord { parent, name, .. } = &inode.record;
        let found = self.view().dentry(*parent, name).await?;
        if found.is_some_and(|(dentry, _)| dentry.ino == ino.0)
            && let Some(directory) = self.locate_directory(Ino(*parent)).await?
        {
            let (path, mut chain) = (path::join(&directory.0, name), directory.1.clone());
            chain.push(ino.0);
            return Ok(Some(Arc::new((path, chain))));
        }
        // The inode may be reachable by another of its names.
        Ok(self.view().path_of(ino.0).await?.map(Arc::new))
    }

    async fn locate_directory(&self, ino: Ino) -> Result<Option<Arc<Located>>> {
        if let Some(place) = self.known(ino) {
            return Ok(Some(place));
        }
        let Some(place) = self.view().path_of(ino.0).await?.map(Arc::new) else {
            return Ok(None);
        };
        let mut directories = self.directories.lock();
        if directories.len() >= DIRECTORIES_MAX {
            directories.clear();
        }
        directories.insert(ino.0, Arc::clone(&place));
        Ok(Some(place))
    }

    fn known(&self, directory: Ino) -> Option<Arc<Located>> {
        self.directories.lock().get(&directory.0).cloned()
    }

    async fn inode(&self, ino: Ino) -> Result<Arc<CachedInode>> {
        let inode = self.view().inode(ino.0).await?;
        inode.ok_or_else(|| self.was_not(ino))
    }

    async fn stat(&self, ino: Ino) -> Result<Stat> {
        let inode = self.inode(ino).await?;
        stat_of(&self.view(), ino.0, &inode).await
    }

    fn was_not(&self, ino: Ino) -> Error {
        gone(ino.0).with("revision", self.revision)
    }
}

#[compile_once]
impl PastFile {
    /// Returns the file's inode number.
    #[must_use]
    pub fn ino(&self) -> Ino {
        self.ino
    }

    /// Returns the file's version number.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.inode.record.version
    }

    /// Returns the file's size in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.inode.record.size
    }

    /// Reads up to `length` bytes at `offset`. The result is shorter at the end of the file.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` above [`READ_WHOLE_BYTES_MAX`](crate::READ_WHOLE_BYTES_MAX), `Corrupt`
    /// when stored content is damaged, `Unauthenticated`.
    pub async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        super::check_length(length)?;
        self.session.caller.check_may_continue()?;
        let record = &self.inode.record;
        let end = offset.saturating_add(length as u64).min(record.size);
        if offset >= end {
            return Ok(Bytes::new());
        }
        let zone = &self.session.zone;
        zone.tree.content.bytes(record, offset..end).await
    }

    /// Returns an immutable local file that holds this content, if one exists. Reads from that file
    /// bypass hash verification.
    ///
    /// # Errors
    ///
    /// `Unauthenticated`, and any error from the object store.
    pub async fn local_file(&self) -> Result<Option<File>> {
        self.session.caller.check_may_continue()?;
        self.session
            .zone
            .content
            .local_file(&self.inode.record)
            .await
    }
}

/// For smaller files, letting the kernel read a backing file directly costs more than it saves.
const BACKED_BYTES_MIN: u64 = 64 << 10;

#[async_trait]
impl PastContent for PastFile {
    fn ino(&self) -> Ino {
        Self::ino(self)
    }

    fn version(&self) -> u64 {
        Self::version(self)
    }

    async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        Self::read(self, offset, length).await
    }

    async fn backing(&self) -> Result<Option<File>> {
        if self.size() < BACKED_BYTES_MIN {
            return Ok(None);
        }
        self.local_file().await
    }
}
