//! The engine's storage on a real zone. Its records are progress records named `sync/...`.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_fs::{Etag, Ino, Session, Zone};
use nexus_kernel::{Durability, KeyRange, Kind, Op, Page, Result, Revision, Scan};
use nexus_service_api::Context;
use nexus_service_api::helpers::none_if;
use nexus_services::sharing::Shares;
use nexus_tree::records::{InodeRecord, decode, unreadable};
use nexus_tree::tree::Tree;
use nexus_tree::view::View;
use nexus_tree::{keys, path};
use parking_lot::Mutex;

use crate::records::{Entry, Location, Row, Source, State, Value, key_of};
use crate::store::{Batch, LocalCommit, Observed, Pause, Store, Touched};

mod clashes;
mod committing;
mod contents;
mod effects;
mod reading;
mod roles;

pub(crate) use contents::{GONE, Staged, gone, if_intact};

const STATE: &str = "state";
const ROWS: &str = "row/";
const LOG: &str = "log/";
/// The paths that have losers, by their hash.
pub(crate) const CONFLICTS: &str = "conflict/";
/// The directories that have suspended grants, by their hash.
pub(crate) const SUSPENDED: &str = "suspended/";
/// A page of records has at most this many of them, and about this many bytes.
const PAGE: usize = 2_048;
const PAGE_BYTES: usize = 2 << 20;

#[derive(nexus_macros::SendSync)]
pub(crate) struct ZoneStore {
    pub tree: Arc<Tree>,
    files: Session,
    name: String,
    shares: Arc<Shares>,
    system: Context,
    /// The revision of the state's row.
    state_revision: Mutex<Option<Revision>>,
    /// The contents that the next commits need, by etag.
    pub staged: Mutex<HashMap<Bytes, Staged>>,
    /// The nameless inodes that the next commit moves into history.
    aside: Mutex<Vec<(Location, InodeRecord)>>,
    /// Some of the paths that could not be sent completely.
    pub oversized: Mutex<BTreeSet<String>>,
}

fn key(kind: &str, name: &str) -> Bytes {
    nexus_tree::journal::key(&["sync/", kind, name].concat())
}

fn position(number: u64) -> String {
    format!("{number:016x}")
}

#[nexus_macros::declare_send]
impl ZoneStore {
    pub(crate) fn new(zone: &Zone, name: &str, shares: Arc<Shares>) -> Self {
        Self {
            tree: zone.synchronised_tree(),
            files: zone.session(Context::system()),
            name: name.to_owned(),
            shares,
            system: Context::system(),
            state_revision: Mutex::default(),
            staged: Mutex::default(),
            aside: Mutex::default(),
            oversized: Mutex::default(),
        }
    }

    pub(crate) fn view(&self) -> View<'_> {
        View {
            tree: &self.tree,
            at: None,
            fresh: false,
            overlay: None,
            baseline: None,
        }
    }

    /// Returns the records of a kind whose names have a prefix and follow `after`.
    pub(crate) async fn page(
        &self,
        kind: &str,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Page> {
        let mut range = KeyRange::prefix(key(kind, prefix));
        range.start = range.start.max(keys::next_key(&key(kind, after)));
        self.tree
            .scan(Scan::forward(range, limit).bytes_max(PAGE_BYTES))
            .await
    }

    /// Removes all records, including the holds on history.
    pub(crate) async fn clear(&self) -> Result<()> {
        let all = Op::DeleteRange(KeyRange::prefix(key("", "")));
        self.tree
            .commit_rows(Vec::new(), vec![all], Durability::Sync)
            .await
            .map(drop)
    }
}

#[async_trait]
impl Store for ZoneStore {
    fn now(&self) -> i64 {
        self.tree.clock.now().0
    }

    async fn state(&self) -> Result<State> {
        let row = self.view().get(&key(STATE, "")).await?;
        if row.is_some() {
            self.withdraw_pending_grants().await?;
        }
        let revision = row.as_ref().map(|row| row.revision);
        *self.state_revision.lock() = revision;
        let mut state: State = decode(row.map(|row| row.bytes).unwrap_or_default())?;
        if let Some(rename) = state.renaming.as_mut().filter(|it| it.revision == 0) {
            rename.revision = revision.map_or(0, |it| it.0);
        }
        Ok(state)
    }

    async fn row(&self, path: &str) -> Result<Arc<Row>> {
        let row = self.view().get(&key(ROWS, &key_of(path))).await?;
        row.map_or_else(|| Ok(Row::empty(path)), |row| decode(row.bytes))
            .map(Arc::new)
    }

    async fn rows(&self, prefix: &str, after: &str) -> Result<(Vec<Arc<Row>>, bool)> {
        let page = self.page(ROWS, prefix, after, PAGE).await?;
        let rows = page
            .entries
            .into_iter()
            .map(|row| decode(row.value.bytes).map(Arc::new));
        Ok((rows.collect::<Result<_>>()?, page.more))
    }

    async fn entries(&self, after: u64, limit: usize) -> Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for row in self.page(LOG, "", &position(after), limit).await?.entries {
            let mut entry: Entry = decode(row.value.bytes)?;
            if entry.revision == 0 {
                entry.revision = row.value.revision.0;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    async fn revision(&self) -> Result<u64> {
        Ok(self.tree.revision().await?.0)
    }

    async fn commits(&self, after: u64, until: u64) -> Result<(Vec<LocalCommit>, u64)> {
        self.local_commits(Revision(after), Revision(until)).await
    }

    async fn look(&self, at: &Touched, revision: u64) -> Result<Option<Observed>> {
        self.observed(at, Revision(revision)).await
    }

    async fn list(&self, directory: &str, revision: u64) -> Result<Vec<Touched>> {
        let (view, mut entries) = (self.view().as_of(Revision(revision)), Vec::new());
        let Some(ino) = reading::inode_at(view, directory).await? else {
            return Ok(entries);
        };
        let mut pages = view.child_pages(ino, 500);
        while let Some(children) = pages.next_page().await? {
            for child in children {
                let (path, inode) = (path::join(directory, &child.name), Some(child.dentry.ino));
                entries.push(Touched {
                    path,
                    inode,
                    is_deep: true,
                });
            }
        }
        Ok(entries)
    }

    async fn read(&self, source: &Source) -> Result<Option<Bytes>> {
        if_intact(self.bytes_of(source).await).map(Option::flatten)
    }

    async fn has(&self, source: &Source) -> Result<bool> {
        Ok(self.find(source).await?.is_some())
    }

    async fn extends(&self, source: &Source, earlier: &Value) -> Result<bool> {
        let Some(record) = self.find(source).await? else {
            return Ok(false);
        };
        let store = &self.tree.content;
        let start = if_intact(store.bytes(&record, 0..earlier.size).await)?;
        Ok(start.is_some_and(|it| earlier.etag == Etag::of(store.algorithm(), &it).to_bytes()[..]))
    }

    async fn starts_with(&self, source: &Source, bytes: &[u8]) -> Result<bool> {
        let range = 0..bytes.len() as u64;
        let Some(record) = self.find(source).await?.filter(|it| it.size >= range.end) else {
            return Ok(false);
        };
        let start = if_intact(self.tree.content.bytes(&record, range).await)?;
        Ok(start.is_some_and(|it| it == bytes))
    }

    async fn is_being_written(&self, path: &str) -> Result<bool> {
        let found = none_if(Kind::NotFound, self.files.is_being_written(path).await)?;
        Ok(found == Some(true))
    }

    async fn lock_out(&self, path: &str) -> Result<Option<Pause>> {
        Ok(match reading::inode_at(self.view(), path).await? {
            Some(ino) => self.files.lock_out(Ino(ino)).map(|it| Box::new(it) as _),
            None => Some(Box::new(())),
        })
    }

    fn stage(&self, content: Bytes) -> Bytes {
        let etag =
            Bytes::copy_from_slice(&Etag::of(self.tree.content.algorithm(), &content).to_bytes());
        self.staged
            .lock()
            .insert(etag.clone(), Staged::Bytes(content));
        etag
    }

    async fn locate(&self, path: &str, revision: u64) -> Result<Location> {
        let inode = reading::inode_at(self.view().as_of(Revision(revision)), path).await?;
        let inode = inode.ok_or_else(|| unreadable("synchronised file").with("path", path))?;
        Ok(Location { inode, revision })
    }

    async fn set_aside(
        &self,
        source: &Source,
        author: &str,
        follows: Option<Location>,
    ) -> Result<Location> {
        self.create_nameless(source, author, follows).await
    }

    async fn pause(&self) -> Pause {
        Box::new(self.tree.mounts.pause_commits().await)
    }

    async fn commit(&self, batch: &Batch, pause: Option<Pause>) -> Result<Option<u64>> {
        self.commit_batch(batch, pause).await
    }
}
