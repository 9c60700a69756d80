//! The storage under the engine. A zone implements it, and so does the disk of the simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::Result;

use crate::records::{Author, Entry, Location, Row, Source, State, Value};
use crate::units::Unit;

/// Holds back local changes until it is dropped.
pub(crate) type Pause = Box<dyn Send + Sync>;

/// What the tree has at a path.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observed {
    pub value: Value,
    /// The sorted texts of the roles.
    pub roles: Vec<String>,
    pub author: String,
    /// Present if the path is the anchor of a unit, which `value` then describes.
    pub unit: Option<Unit>,
    /// Present if the change must not count as later work than its predecessor, which had this clock.
    pub clock: Option<i64>,
}

/// A path that may have changed.
#[derive(Clone, Default)]
pub(crate) struct Touched {
    pub path: String,
    /// The inode at the path, if it is known.
    pub inode: Option<u64>,
    /// Whether anything below the path may have changed too.
    pub is_deep: bool,
}

impl Touched {
    pub(crate) fn tree(path: &str) -> Self {
        Self {
            path: path.to_owned(),
            inode: None,
            is_deep: true,
        }
    }
}

/// A commit that was made at this site.
#[derive(Clone, Default)]
pub(crate) struct LocalCommit {
    pub revision: u64,
    pub time: i64,
    pub by: Author,
    pub touched: Vec<Touched>,
    /// The old path of each rename, by its new path.
    pub moves: BTreeMap<String, String>,
    /// The new paths of the renames that no other change of the commit touches. Other sites replay them.
    pub plain_moves: BTreeSet<String>,
    /// Whether the commit replayed another site's rename.
    pub is_replayed: bool,
}

/// A change of the tree.
pub(crate) struct Effect {
    /// The path, and its new content.
    pub source: Source,
    /// `None` removes the path.
    pub state: Option<Observed>,
    pub old_roles: Vec<String>,
    /// Whether the path needs a new inode, so that readers keep the old file, or the history of an empty
    /// directory its restriction.
    pub is_replacement: bool,
    /// The last content that was [set aside](Store::set_aside), which the new version follows.
    pub follows: Option<Location>,
}

/// A row as it was read, and its replacement.
pub(crate) struct Slot {
    pub old: Arc<Row>,
    pub new: Option<Arc<Row>>,
}

/// What one commit writes.
#[derive(Default)]
pub(crate) struct Batch {
    pub state: State,
    pub rows: BTreeMap<String, Slot>,
    /// New entries, the last of which has the position `state.logged`.
    pub entries: Vec<Entry>,
    /// Whether the entries up to `state.trimmed` are to be removed.
    pub trims: bool,
    /// Present if updates of other sites are applied. The commit then requires that no local commit
    /// follows `state.scanned`, and it makes the rename in `state.renaming`.
    pub by: Option<Author>,
    pub effects: Vec<Effect>,
    pub has_conflict: bool,
    /// The pairs of paths that concurrent renames have left.
    pub clashes: Vec<[String; 2]>,
    /// The [locks](Store::lock_out) that last until the commit.
    pub locks: Vec<Pause>,
    /// An estimate of the commit's size.
    pub bytes: usize,
}

#[async_trait]
pub(crate) trait Store: Send + Sync {
    fn now(&self) -> i64;

    /// Reads the state. A later commit requires that it has not changed by other means.
    async fn state(&self) -> Result<State>;

    async fn row(&self, path: &str) -> Result<Arc<Row>>;

    /// Returns a page of the rows whose keys have a prefix and follow `after`, and whether more follow.
    async fn rows(&self, prefix: &str, after: &str) -> Result<(Vec<Arc<Row>>, bool)>;

    /// Returns some of the entries that follow a position.
    async fn entries(&self, after: u64, limit: usize) -> Result<Vec<Entry>>;

    async fn revision(&self) -> Result<u64>;

    /// Returns the next few local commits, and the revision up to which the list is complete.
    async fn commits(&self, after: u64, until: u64) -> Result<(Vec<LocalCommit>, u64)>;

    /// Returns what a path had at a revision, unless that stays at this site.
    async fn look(&self, at: &Touched, revision: u64) -> Result<Option<Observed>>;

    /// Returns the entries of a directory by name, including those that stay at this site.
    async fn list(&self, directory: &str, revision: u64) -> Result<Vec<Touched>>;

    /// Reads a staged or stored content, if this site has an intact copy.
    async fn read(&self, source: &Source) -> Result<Option<Bytes>>;

    /// Returns whether this site still has a content.
    async fn has(&self, source: &Source) -> Result<bool>;

    /// Returns whether a stored content begins with an earlier one.
    async fn extends(&self, source: &Source, earlier: &Value) -> Result<bool>;

    /// Returns whether a stored content begins with these bytes.
    async fn starts_with(&self, source: &Source, bytes: &[u8]) -> Result<bool>;

    /// Returns whether a program has a file open for writing.
    async fn is_being_written(&self, path: &str) -> Result<bool>;

    /// Keeps programs from locking a file. Returns `None` if one has locked it.
    async fn lock_out(&self, path: &str) -> Result<Option<Pause>>;

    /// Makes a content available to the next commit, and returns its etag.
    fn stage(&self, content: Bytes) -> Bytes;

    /// Returns the location by which the content at a path is found after it has been replaced.
    async fn locate(&self, path: &str, revision: u64) -> Result<Location>;

    /// Stores a staged content as the next version of its path, without putting it in the tree.
    async fn set_aside(
        &self,
        source: &Source,
        author: &str,
        follows: Option<Location>,
    ) -> Result<Location>;

    async fn pause(&self) -> Pause;

    /// Commits a batch atomically. Returns its revision, or `None` if a requirement does not hold.
    async fn commit(&self, batch: &Batch, pause: Option<Pause>) -> Result<Option<u64>>;
}
