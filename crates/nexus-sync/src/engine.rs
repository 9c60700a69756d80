//! The algorithm of one site. It has no tasks, timers or network, so a test can drive it step by step.

use std::collections::BTreeSet;
use std::sync::Arc;

use nexus_kernel::{Error, Result};
use nexus_macros::declare_send;

use crate::records::{Author, Barrier, Entry, Row, State, Update, ancestors};
use crate::store::{Batch, Pause, Slot, Store};
use crate::units::is_git_store;
use crate::vector::{Dot, Vector};

mod applying;
mod clashes;
mod comparing;
mod grouping;
mod merging;
mod moving;
mod offering;
mod placing;
mod replaying;
mod scanning;

pub(crate) use applying::Want;
pub(crate) use comparing::Comparison;
pub(crate) use offering::Cursor;
pub(crate) use replaying::Extent;

/// A commit ends at about this estimated size, which is 256 ordinary paths.
const BATCH_BYTES: usize = 256 * ROW_BYTES;
const ROW_BYTES: usize = 1 << 10;
/// A response ends after this many updates, or this many bytes of them.
const PAGE_UPDATES: usize = 2_048;
const PAGE_BYTES: usize = 4 << 20;

pub(crate) struct Engine {
    store: Arc<dyn Store>,
    pub origin: u64,
    pub state: State,
    /// What the latest page of a comparison knew beyond this site. Applying any of it raises the horizon.
    compared: Vector,
    /// The files that recently lost their names here.
    removed: Vec<moving::Removed>,
    renames: clashes::Renames,
    /// The anchors of the repositories that are too large to be units.
    pub oversized: BTreeSet<String>,
    /// Whether the stored state may differ, because a commit was interrupted.
    is_stale: bool,
}

#[declare_send]
impl Engine {
    /// `origin` must never have been used before.
    pub(crate) async fn open(store: Arc<dyn Store>, origin: u64) -> Result<Self> {
        Ok(Self {
            state: store.state().await?,
            store,
            origin,
            compared: Vector::default(),
            removed: Vec::new(),
            renames: clashes::Renames::default(),
            oversized: BTreeSet::new(),
            is_stale: false,
        })
    }

    async fn begin(&mut self) -> Result<Batch> {
        if self.is_stale {
            let stored = self.store.state().await?;
            if stored.format < self.state.format {
                return Err(Error::unavailable(
                    "the zone has left eventual mode; see `nexus zones status`",
                ));
            }
            self.state = stored;
            self.removed.clear();
            self.is_stale = false;
        }
        Ok(Batch {
            state: self.state.clone(),
            ..Batch::default()
        })
    }

    async fn try_commit(&mut self, batch: Batch, pause: Option<Pause>) -> Result<bool> {
        self.is_stale = true;
        let Some(revision) = self.store.commit(&batch, pause).await? else {
            return Ok(false);
        };
        (self.state, self.is_stale) = (batch.state, false);
        if batch.by.is_some() {
            self.state.scanned = revision;
        }
        Ok(true)
    }

    async fn commit(&mut self, batch: Batch) -> Result<()> {
        self.try_commit(batch, None)
            .await?
            .then_some(())
            .ok_or_else(busy)
    }

    /// Returns a row with the changes of the batch.
    async fn row(&self, batch: &mut Batch, path: &str) -> Result<Arc<Row>> {
        if let Some(slot) = batch.rows.get(path) {
            return Ok(Arc::clone(slot.new.as_ref().unwrap_or(&slot.old)));
        }
        let old = self.store.row(path).await?;
        batch.rows.insert(
            path.to_owned(),
            Slot {
                old: Arc::clone(&old),
                new: None,
            },
        );
        Ok(old)
    }

    fn next_dot(&self, batch: &mut Batch) -> Dot {
        let dot = batch.state.vector.next_of(self.origin);
        batch.state.vector.add([dot]);
        dot
    }

    /// Returns the update that tells another site about a row.
    async fn update_of(&self, batch: &mut Batch, row: &Row, id: Option<Dot>) -> Result<Update> {
        let (mut barriers, mut context) = (Vec::new(), row.context.clone());
        context.add(row.dots());
        for above in ancestors(&row.path) {
            let roles = self.row(batch, above).await?.roles().into_iter();
            let needed = roles.filter(|role| role.is_barrier() && !row.heads.is_empty());
            barriers.extend(needed.map(|role| Barrier {
                length: above.len() as u64,
                role,
            }));
        }
        let may_be_object =
            row.heads.is_empty() && nexus_tree::path::names(&row.path).any(is_git_store);
        let (path, heads) = (row.path.clone(), row.heads.clone());
        Ok(Update {
            id,
            path,
            heads,
            context,
            by: Author::default(),
            barriers,
            moved_from: None,
            seen: may_be_object.then(|| batch.state.vector.clone()),
        })
    }

    /// Appends an update that replaced the row `old` to the log, and returns its position.
    fn log(&self, batch: &mut Batch, update: Update, old: &Row, revision: u64) -> u64 {
        batch.bytes += update
            .barriers
            .iter()
            .map(|it| it.role.text.len())
            .sum::<usize>();
        batch.entries.push(Entry {
            update,
            revision,
            time: self.store.now(),
            previous: old.newest,
            before: old.as_base(),
        });
        batch.state.logged += 1;
        batch.state.logged
    }

    /// Refuses a vector that has changes of this origin which this site has not made.
    pub(crate) fn check_vector(&self, vector: &Vector) -> Result<()> {
        if self.is_stale || vector.of(self.origin) <= self.state.vector.of(self.origin) {
            return Ok(());
        }
        Err(Error::conflict(
            "the other site has changes from this site that this site does not know, as after a \
             faulty message or a reset of this machine to a snapshot; copy the files that were \
             changed here since then, restart this site's node, and repeat the changes that it \
             then undoes",
        ))
    }
}

impl Batch {
    /// Replaces a row that the batch has read.
    fn put(&mut self, mut row: Row) {
        row.context = row.context.beyond(&self.state.vector);
        self.bytes += ROW_BYTES;
        for head in &row.heads {
            self.bytes += head.unit.as_ref().map_or(0, prost::Message::encoded_len);
            self.bytes += head.roles.iter().map(|it| it.text.len()).sum::<usize>();
            self.bytes += head
                .value
                .metadata
                .iter()
                .map(|it| 64 + it.0.len() + it.1.len())
                .sum::<usize>();
        }
        let slot = self
            .rows
            .get_mut(&row.path)
            .expect("a row is read before it is replaced");
        slot.new = Some(Arc::new(row));
    }

    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.rows.len() >= PAGE_UPDATES
    }

    /// Returns the changed rows of a directory's entries.
    fn changed_in(&self, directory: &str) -> Vec<&Arc<Row>> {
        let changed = self.rows.values().filter_map(|slot| slot.new.as_ref());
        changed
            .filter(|row| nexus_tree::path::split(&row.path).is_some_and(|it| it.0 == directory))
            .collect()
    }
}

fn busy() -> Error {
    Error::unavailable("the zone kept changing while it was being synchronised; try again")
}
