//! Shows past states of the zone inside a mount, under `.nexus/at/<point>`.
//!
//! The root does not list `.nexus`, but the directory can be opened by name, like `.zfs` and
//! `.snapshot` on other filesystems. Its inode numbers have the top bit set ([`numbers`]), and each
//! point resolves to a past state of the volume ([`states`]). `/__sys__` ([`system`]) and
//! `.nexus/conflicts` ([`conflicts`]) use the same range of numbers.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use nexus_kernel::{Error, Kind, Result, Revision, Timestamp};
use nexus_types::{
    At, DirEntry, FileKind, Ino, KeyPresence, NewInode, OpenMode, PastContent, QuotaUse, Record,
    Replace, Replicated, SetAttributes, Stat, Version,
};

use crate::volume::{Caller, Coverage, Name, ReadOnlyFile, Volume, VolumeFile, read_only};

pub(crate) use conflicts::ConflictFiles;
use numbers::{Node, VirtualDir};
pub(crate) use states::States;
pub(crate) use system::System;

mod conflicts;
pub(crate) mod numbers;
mod states;
mod system;

/// The directory in the root that leads to past states.
const NAME: &str = ".nexus";
/// The subdirectory of `.nexus` whose entries are points in time.
const POINTS: &str = "at";
const SYSTEM_TOP: Name<'static> = (Ino::ROOT, system::NAME);
const CONFLICTS_LINK: Name<'static> = (Ino::ROOT, conflicts::LINK);
/// How long the kernel may cache entries of past states, which never change.
const KEPT_FOR: Duration = Duration::from_secs(60 * 60);
/// How long a point keeps resolving to the same state. A relative point such as `2h` moves with the
/// clock, but should not move while a program is reading it.
const POINT_KEPT_FOR: Duration = Duration::from_secs(60);

/// A volume extended with its past states and, if the mount shows them, `/__sys__` and conflicts.
#[derive(Clone)]
pub(crate) struct WithPast {
    pub(crate) present: Arc<dyn Volume>,
    pub(crate) states: Arc<States>,
    pub(crate) system: Option<Arc<System>>,
    pub(crate) conflicts: Option<Arc<ConflictFiles>>,
}

impl WithPast {
    fn conflict_files(&self) -> Result<&ConflictFiles> {
        let files = self.conflicts.as_deref();
        files.ok_or_else(|| no_entry(conflicts::NAME))
    }

    /// Returns the stored entry that has the name of the link to the conflicts, or else that link.
    async fn conflicts_link(&self) -> Result<Stat> {
        let stored = self.present.lookup(CONFLICTS_LINK).await;
        match &self.conflicts {
            Some(files) if stored.as_ref().is_err_and(|it| it.kind() == Kind::NotFound) => {
                let link = files.link().await?.and_then(|link| link.stat);
                link.map_or(stored, Ok)
            }
            _ => stored,
        }
    }

    /// Lists `.nexus`.
    async fn top(&self, after: Option<&str>, limit: usize) -> Result<Vec<DirEntry>> {
        let entry = |name: &str, stat| conflicts::listed(format!("/{NAME}/{name}"), stat);
        let mut page = vec![entry(POINTS, self.virtual_dir(VirtualDir::Points))];
        if let Some(files) = &self.conflicts {
            page.push(entry(conflicts::NAME, files.top().await?));
        }
        page.retain(|entry| after.is_none_or(|after| entry.name() > after));
        page.truncate(limit);
        Ok(page)
    }

    fn system(&self) -> Result<&System> {
        self.system.as_deref().ok_or_else(|| no_entry(system::NAME))
    }

    /// Returns the stored entry `/__sys__` if there is one, and otherwise the root of the node's
    /// virtual subtree.
    async fn system_top(&self) -> Result<Stat> {
        match self.present.lookup(SYSTEM_TOP).await {
            Err(error) if error.kind() == Kind::NotFound => {}
            stored => return stored,
        }
        match self.system()?.stat(&format!("/{}", system::NAME)).await {
            Err(error) if error.kind() == Kind::PermissionDenied => Err(no_entry(system::NAME)),
            shown => shown,
        }
    }

    /// Refuses to change an entry of a read-only directory, or to replace `/__sys__` while it is
    /// visible.
    async fn check_entry(&self, name: Name<'_>) -> Result<()> {
        self.check_present(name.0)?;
        if name != SYSTEM_TOP {
            return Ok(());
        }
        match Box::pin(self.system_top()).await {
            Err(error) if error.kind() == Kind::NotFound => Ok(()),
            found => self.check_present(found?.ino),
        }
    }

    /// Refuses to change a past state or one of the virtual directories.
    fn check_present(&self, ino: Ino) -> Result<()> {
        match Node::of(ino) {
            Node::Present => Ok(()),
            _ => Err(read_only()),
        }
    }

    async fn check_name(&self, name: Name<'_>) -> Result<()> {
        self.check_entry(name).await?;
        if is_history_root(name) {
            return Err(read_only());
        }
        Ok(())
    }

    async fn check_new_name(&self, name: Name<'_>) -> Result<()> {
        self.check_entry(name).await?;
        if is_history_root(name) {
            return Err(Error::already_exists(
                "this name is reserved for past states; choose another",
            )
            .with("name", NAME));
        }
        Ok(())
    }

    fn virtual_dir(&self, virtual_dir: VirtualDir) -> Stat {
        let time = self.states.since();
        Stat {
            ino: virtual_dir.ino(),
            kind: FileKind::Directory,
            size: 0,
            etag: None,
            version: 0,
            revision: Revision::ZERO,
            mode: 0o555,
            uid: 0,
            gid: 0,
            owner: String::new(),
            links: 1,
            created: time,
            accessed: time,
            modified: time,
            changed: time,
            target: None,
            external: false,
            mount: false,
            special: None,
        }
    }

    /// Returns the root directory of the past state that a point names.
    async fn point(&self, name: &str) -> Result<Stat> {
        let found = async {
            let state = self.present.as_of(name.parse()?).await?;
            let (revision, root) = (state.revision().await?, state.getattr(Ino::ROOT).await?);
            let ino = self.states.insert(name, revision, state)?;
            Ok::<_, Error>(Stat { ino, ..root })
        };
        found.await.map_err(|error| match error.kind() {
            Kind::InvalidArgument | Kind::NotFound => {
                // Programs probe every directory for `.git` and similar names, so those are not
                // logged.
                if !name.starts_with('.') {
                    tracing::info!(point = %name.escape_debug(), %error, "no such past state");
                }
                no_entry(name)
            }
            _ => error,
        })
    }
}

/// Returns whether an inode belongs to a past state under `.nexus/at`.
pub(crate) fn is_past(ino: Ino) -> bool {
    matches!(Node::of(ino), Node::Past(..))
}

/// Returns how long the kernel may cache an inode's attributes, or `None` for the mount's default.
pub(crate) fn attributes_kept_for(ino: Ino) -> Option<Duration> {
    match Node::of(ino) {
        Node::Present => None,
        Node::VirtualDir(_) | Node::Past(..) => Some(KEPT_FOR),
        // No invalidation is sent when the node restarts or the caller loses its permissions.
        Node::System(_) | Node::Conflict(_) => Some(Duration::ZERO),
    }
}

/// Returns how long the kernel may cache an entry of `parent` or its absence, or `None` for the
/// mount's default.
pub(crate) fn name_kept_for(parent: Ino, found: Option<Ino>) -> Option<Duration> {
    match Node::of(parent) {
        Node::VirtualDir(VirtualDir::Points) => {
            Some(found.map_or(Duration::ZERO, |_| POINT_KEPT_FOR))
        }
        Node::VirtualDir(VirtualDir::Top) | Node::Past(..) => Some(KEPT_FOR),
        Node::System(_) | Node::Conflict(_) => Some(Duration::ZERO),
        Node::Present => found.and_then(attributes_kept_for),
    }
}

fn is_history_root((parent, name): Name<'_>) -> bool {
    parent == Ino::ROOT && name == NAME
}

fn no_entry(name: &str) -> Error {
    Error::not_found("no such file or directory").with("name", name.escape_debug())
}

fn directory(name: &str) -> Error {
    Error::wrong_type("this is a directory")
        .with("expected", "file")
        .with("name", name)
}

#[nexus_macros::forward(self.present)]
#[async_trait]
impl Volume for WithPast {
    fn acting_for(&self, caller: &Caller) -> Arc<dyn Volume> {
        let present = self.present.acting_for(caller);
        Arc::new(Self {
            present,
            ..self.clone()
        })
    }

    fn is_past(&self) -> bool {
        false
    }

    async fn lookup(&self, name: Name<'_>) -> Result<Stat> {
        match (Node::of(name.0), name.1) {
            (Node::VirtualDir(VirtualDir::Top), POINTS) => Ok(self.virtual_dir(VirtualDir::Points)),
            (Node::VirtualDir(VirtualDir::Top), conflicts::NAME) => {
                Box::pin(self.conflict_files()?.top()).await
            }
            (Node::VirtualDir(VirtualDir::Top), other) => Err(no_entry(other)),
            (Node::VirtualDir(VirtualDir::Points), point) => self.point(point).await,
            (Node::Past(state, parent), name) => {
                let (past, parent) = self.states.get(state, parent)?;
                let found = past.lookup((parent, name)).await?;
                self.states.shown_stat(state, found)
            }
            (Node::System(index), name) => {
                let system = self.system()?;
                system
                    .stat(&format!("{}/{name}", system.path(index)?))
                    .await
            }
            (Node::Conflict(index), name) => {
                Box::pin(self.conflict_files()?.lookup(index, name)).await
            }
            (Node::Present, _) if name == CONFLICTS_LINK => Box::pin(self.conflicts_link()).await,
            (Node::Present, _) if name == SYSTEM_TOP => self.system_top().await,
            (Node::Present, _) if is_history_root(name) => Ok(self.virtual_dir(VirtualDir::Top)),
            (Node::Present, _) => self.present.lookup(name).await,
        }
    }

    async fn getattr(&self, ino: Ino) -> Result<Stat> {
        match Node::of(ino) {
            Node::Present => self.present.getattr(ino).await,
            Node::VirtualDir(virtual_dir) => Ok(self.virtual_dir(virtual_dir)),
            Node::Conflict(index) => self.conflict_files()?.stat(index),
            Node::System(index) => {
                let system = self.system()?;
                system.stat(&system.path(index)?).await
            }
            Node::Past(state, ino) => {
                let (past, ino) = self.states.get(state, ino)?;
                self.states.shown_stat(state, past.getattr(ino).await?)
            }
        }
    }

    async fn stored_attributes(&self, ino: Ino) -> Result<Stat> {
        match Node::of(ino) {
            Node::Present => self.present.stored_attributes(ino).await,
            _ => self.getattr(ino).await,
        }
    }

    async fn setattr(&self, ino: Ino, set: SetAttributes) -> Result<Stat> {
        self.check_present(ino)?;
        self.present.setattr(ino, set).await
    }

    async fn make(&self, name: Name<'_>, new: NewInode) -> Result<Stat> {
        self.check_new_name(name).await?;
        self.present.make(name, new).await
    }

    async fn unlink(&self, name: Name<'_>) -> Result<()> {
        if let Node::Conflict(index) = Node::of(name.0) {
            return Box::pin(self.conflict_files()?.resolve(index, name.1, None)).await;
        }
        self.check_name(name).await?;
        match self.present.unlink(name).await {
            // `rm -r *` must neither fail nor dismiss conflicts. The link is listed while they last.
            Err(error) if name == CONFLICTS_LINK && error.kind() == Kind::NotFound => Ok(()),
            removed => removed,
        }
    }

    async fn rmdir(&self, name: Name<'_>) -> Result<()> {
        if let Node::Conflict(index) = Node::of(name.0) {
            return Box::pin(self.conflict_files()?.rmdir(index, name.1)).await;
        }
        self.check_name(name).await?;
        self.present.rmdir(name).await
    }

    async fn rename(&self, from: Name<'_>, to: Name<'_>, replace: Replace) -> Result<()> {
        if let Node::Conflict(index) = Node::of(from.0)
            && replace != Replace::Exchange
        {
            self.check_new_name(to).await?;
            return Box::pin(self.conflict_files()?.resolve(index, from.1, Some(to))).await;
        }
        self.check_name(from).await?;
        self.check_new_name(to).await?;
        self.present.rename(from, to, replace).await
    }

    async fn link(&self, ino: Ino, to: Name<'_>) -> Result<Stat> {
        self.check_present(ino)?;
        self.check_new_name(to).await?;
        self.present.link(ino, to).await
    }

    async fn readdir(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>> {
        match Node::of(directory) {
            Node::Present if directory == Ino::ROOT => self.root(after, limit, details).await,
            Node::Present => {
                let page = self.present.readdir(directory, after, limit, details);
                page.await
            }
            Node::VirtualDir(VirtualDir::Top) => Box::pin(self.top(after, limit)).await,
            Node::Conflict(index) => {
                Box::pin(self.conflict_files()?.readdir(index, after, limit)).await
            }
            // Any point can be looked up, but none is listed.
            Node::VirtualDir(VirtualDir::Points) => Ok(Vec::new()),
            Node::System(index) => self.system()?.readdir(index, after, limit).await,
            Node::Past(state, directory) => {
                let (past, directory) = self.states.get(state, directory)?;
                let page = past.readdir(directory, after, limit, details).await?;
                let entries = page.into_iter();
                entries.map(|e| self.states.shown_entry(state, e)).collect()
            }
        }
    }

    async fn parent_of(&self, ino: Ino) -> Result<Ino> {
        match Node::of(ino) {
            Node::Present => self.present.parent_of(ino).await,
            Node::VirtualDir(VirtualDir::Top) => Ok(Ino::ROOT),
            Node::VirtualDir(VirtualDir::Points) => Ok(VirtualDir::Top.ino()),
            Node::System(index) => self.system()?.parent_of(index),
            Node::Conflict(index) => self.conflict_files()?.parent_of(index),
            Node::Past(state, ino) => {
                let (past, ino) = self.states.get(state, ino)?;
                if ino == Ino::ROOT {
                    return Ok(VirtualDir::Points.ino());
                }
                self.states.shown(state, past.parent_of(ino).await?)
            }
        }
    }

    async fn quotas(&self, ino: Ino) -> Result<Vec<QuotaUse>> {
        match Node::of(ino) {
            Node::Present => self.present.quotas(ino).await,
            _ => self.present.quotas(Ino::ROOT).await,
        }
    }

    async fn replication(&self, ino: Ino, revision: Option<Revision>) -> Result<Replicated> {
        match Node::of(ino) {
            Node::Present => self.present.replication(ino, revision).await,
            _ => Err(Error::unsupported(
                "only present files report their replication",
            )),
        }
    }

    async fn metadata_value(&self, ino: Ino, key: &str) -> Result<Bytes> {
        match Node::of(ino) {
            Node::Present => self.present.metadata_value(ino, key).await,
            Node::VirtualDir(_) | Node::System(_) | Node::Conflict(_) => {
                Err(Error::not_found("no such metadata key").with("key", key))
            }
            Node::Past(state, ino) => {
                let (past, ino) = self.states.get(state, ino)?;
                past.metadata_value(ino, key).await
            }
        }
    }

    async fn metadata_keys(&self, ino: Ino) -> Result<Vec<String>> {
        match Node::of(ino) {
            Node::Present => self.present.metadata_keys(ino).await,
            Node::VirtualDir(_) | Node::System(_) | Node::Conflict(_) => Ok(Vec::new()),
            Node::Past(state, ino) => {
                let (past, ino) = self.states.get(state, ino)?;
                past.metadata_keys(ino).await
            }
        }
    }

    async fn set_metadata_value(
        &self,
        ino: Ino,
        key: &str,
        value: Option<Bytes>,
        must: KeyPresence,
    ) -> Result<()> {
        self.check_present(ino)?;
        let set = self.present.set_metadata_value(ino, key, value, must);
        set.await
    }

    async fn versions(&self, ino: Ino, limit: usize) -> Result<Vec<Version>> {
        match Node::of(ino) {
            Node::Present => self.present.versions(ino, limit).await,
            Node::System(_) | Node::Conflict(_) => Ok(Vec::new()),
            Node::VirtualDir(_) => Err(directory(NAME)),
            Node::Past(state, ino) => {
                let (past, ino) = self.states.get(state, ino)?;
                past.versions(ino, limit).await
            }
        }
    }

    async fn open(&self, ino: Ino, mode: OpenMode, truncate: bool) -> Result<Arc<dyn VolumeFile>> {
        match Node::of(ino) {
            Node::Present => self.present.open(ino, mode, truncate).await,
            Node::VirtualDir(_) => Err(directory(NAME)),
            _ if mode != OpenMode::Read || truncate => Err(read_only()),
            Node::System(index) => self.system()?.open(index).await,
            Node::Conflict(index) => self.conflict_files()?.open(index),
            Node::Past(state, in_part) => {
                let (past, in_state) = self.states.get(state, in_part)?;
                let file = past.open(in_state, mode, false).await?;
                Ok(Arc::new(ReadOnlyFile(PastFile { ino, file })))
            }
        }
    }

    async fn coverage(&self, name: Name<'_>) -> Option<Coverage>;
    async fn as_of(&self, at: At) -> Result<Arc<dyn Volume>>;
    async fn revision(&self) -> Result<Revision>;
    fn now(&self) -> Timestamp;
    async fn sync(&self) -> Result<()>;
    async fn end(&self);
    fn changes(&self, after: Revision) -> BoxStream<'static, Result<Record>>;
    fn is_own(&self, record: &Record) -> bool;
    fn shares_locks(&self) -> bool;
    fn changes_until(&self, after: Revision, until: Revision)
    -> BoxStream<'static, Result<Record>>;
}

impl WithPast {
    /// Lists the root directory, omitting a stored entry named `.nexus`, which the virtual
    /// directory hides, and adding the link to the conflicts if there are any.
    async fn root(
        &self,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>> {
        let list = |after| self.present.readdir(Ino::ROOT, after, limit, details);
        let mut page = list(after).await?;
        if let [only] = &page[..]
            && only.name() == NAME
        {
            page = list(Some(NAME)).await?;
        }
        page.retain(|entry| entry.name() != NAME);
        if let Some(files) = &self.conflicts
            && after.is_none_or(|after| after < conflicts::LINK)
            && let Err(at) = page.binary_search_by(|entry| entry.name().cmp(conflicts::LINK))
            && (at < page.len() || page.is_empty())
            && let Some(link) = Box::pin(files.link()).await?
        {
            page.insert(at, link);
            page.truncate(limit);
        }
        Ok(page)
    }
}

/// An open file of a past state, with the inode number that the kernel uses for it.
struct PastFile {
    ino: Ino,
    file: Arc<dyn VolumeFile>,
}

#[nexus_macros::forward(self.file)]
#[async_trait]
impl PastContent for PastFile {
    fn ino(&self) -> Ino {
        self.ino
    }

    fn version(&self) -> u64;
    async fn read(&self, offset: u64, length: usize) -> Result<Bytes>;
    async fn backing(&self) -> Result<Option<File>>;
}
