//! Keeps a tree's in-memory state up to date while another process changes its rows.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use nexus_kernel::{
    AfterCommit, CommitObserver, Durability, Freshness, KeyRange, Op, Result, Revision,
};
use nexus_service_api::{ApplyRows, Expect, RowChange, RowFollower, Service};
use parking_lot::Mutex;

use crate::cache::Changing;
use crate::floor::Floor;
use crate::forks::UpdateRecord;
use crate::quota::Load;
use crate::tree::{FormatRecord, Tree};
use crate::{keys, records};

/// The services that follow their rows, each with the prefix of its row keys.
pub(crate) type RowFollowers = Mutex<Vec<(Bytes, Weak<dyn RowFollower>)>>;

struct Observer {
    tree: Weak<Tree>,
    /// Ranges of rows that were loaded once and are not reloaded unless a service follows them.
    settled: Vec<KeyRange>,
}

#[nexus_macros::declare_send]
impl Tree {
    /// Starts following the commits of other processes, up to the first commit that changes a row
    /// in `settled`. Call this before any lookup in the tree.
    pub async fn follow(self: &Arc<Self>, settled: Vec<KeyRange>) -> Result<()> {
        let tree = Arc::downgrade(self);
        self.metastore
            .observe(Arc::new(Observer { tree, settled }))
            .await?;
        self.floor.raise(Floor::load(&*self.metastore).await?.get());
        self.follow_prepared().await
    }

    /// Commits rows that a split has read in another zone. Nobody else may change them meanwhile.
    pub async fn commit_moved_rows(&self, ops: Vec<Op>) -> Result<()> {
        if ops.is_empty() {
            return Ok(());
        }
        let (mut changing, mut inodes) = (Changing::default(), Vec::new());
        for op in &ops {
            if let Op::Put(key, _) | Op::Delete(key) = op {
                drop_from_cache(self, &mut changing, key);
                inodes.extend(key.starts_with(b"i").then(|| key.clone()));
            }
        }
        inodes.dedup();
        let before = self.load_of_rows(&inodes).await?;
        if let Some(revision) = self
            .commit_rows(Vec::new(), ops, Durability::Relaxed)
            .await?
        {
            self.cache.changed_elsewhere(revision, changing);
        }
        self.counters.moves.fetch_add(1, Ordering::AcqRel);
        if let Some(meter) = &self.meter {
            let growth = self.load_of_rows(&inodes).await? - before;
            meter.add((growth.files, growth.bytes));
        }
        Ok(())
    }

    async fn load_of_rows(&self, inodes: &[Bytes]) -> Result<Load> {
        let mut load = Load::default();
        if !inodes.is_empty() {
            let rows = self
                .metastore
                .get_many(inodes, Freshness::Linearizable)
                .await?;
            for row in rows.into_iter().flatten() {
                load += Load::of(Some(&records::decode(row.bytes)?));
            }
        }
        Ok(load)
    }

    /// Lets a service follow its rows, so that their changes do not end [`follow`](Self::follow).
    pub fn follow_rows(&self, service: Service, follower: Weak<dyn RowFollower>) {
        let mut followers = self.row_followers.lock();
        followers.retain(|(_, other)| other.strong_count() > 0);
        followers.push((keys::service_row(service, ""), follower));
    }
}

/// Returns the change that `op` makes to a service's rows, if it makes one.
fn row_change(op: &Op, prefix: &[u8]) -> Option<RowChange> {
    let (key, value) = match op {
        Op::Put(key, value) => (key, Some(value)),
        Op::Delete(key) => (key, None),
        _ => return None,
    };
    Some(RowChange {
        name: str::from_utf8(key.strip_prefix(prefix)?).ok()?.to_owned(),
        value: value.cloned(),
        expect: Expect::Any,
    })
}

impl Observer {
    /// Prepares the services for a commit. Returns `None` if any part of it cannot be followed.
    fn prepare_services(&self, tree: &Tree, ops: &[Op]) -> Option<Vec<ApplyRows>> {
        let settled: Vec<_> = ops.iter().filter(|op| !self.can_follow(op)).collect();
        let (mut prepared, mut followed) = (Vec::new(), 0);
        for (prefix, follower) in tree.row_followers.lock().iter() {
            let changes: Vec<_> = settled
                .iter()
                .filter_map(|op| row_change(op, prefix))
                .collect();
            if !changes.is_empty() {
                prepared.push(follower.upgrade()?.prepare(&changes)?);
                followed += changes.len();
            }
        }
        (followed == settled.len()).then_some(prepared)
    }

    fn can_follow(&self, op: &Op) -> bool {
        match op {
            Op::DeleteRange(range) => {
                let cached = [
                    keys::all_inodes(),
                    keys::all_dentries(),
                    KeyRange::prefix(&b"t"[..]),
                ];
                let mut in_memory = self.settled.iter().chain(&cached);
                in_memory.all(|other| range.end <= other.start || other.end <= range.start)
            }
            Op::Put(key, format) | Op::Max(key, format) if key == keys::FORMAT => {
                records::decode::<FormatRecord>(format.clone())
                    .is_ok_and(|format| format.check().is_ok())
            }
            Op::Put(key, _)
            | Op::Delete(key)
            | Op::Add(key, _)
            | Op::Max(key, _)
            | Op::PutStamped(key, _) => !self.settled.iter().any(|range| range.contains(key)),
        }
    }
}

impl CommitObserver for Observer {
    fn before(&self, ops: &[Op]) -> Option<AfterCommit> {
        let tree = self.tree.upgrade()?;
        let services = self.prepare_services(&tree, ops)?;
        let prepared = tree.observe_prepared(ops).ok()?;
        let (mut changing, mut floor, mut may_move) = (Changing::default(), Revision::ZERO, false);
        for op in ops {
            match op {
                Op::Put(key, value) | Op::Max(key, value) if key == keys::COMPACTED => {
                    floor = Revision(keys::last_number(value));
                }
                Op::Put(key, part) if keys::all_parts().contains(key) => {
                    tree.expect_fork(&records::decode(part.clone()).unwrap_or_default());
                }
                Op::PutStamped(key, update) if keys::is_update(key) => {
                    let update: UpdateRecord = records::decode(update.clone()).unwrap_or_default();
                    tree.cache.change_parts(&mut changing, &update.parts);
                    may_move = true;
                }
                Op::Put(key, _) | Op::Delete(key) | Op::Max(key, _) => {
                    may_move |= key.starts_with(b"d");
                    drop_from_cache(&tree, &mut changing, key);
                }
                _ => {}
            }
        }
        Some(Box::new(move |applied| {
            if let Some(prepared) = prepared {
                prepared(applied);
            }
            let Some(revision) = applied else {
                return tree.cache.unchanged(changing);
            };
            services.into_iter().for_each(|apply| apply(revision));
            tree.cache.changed_elsewhere(revision, changing);
            tree.floor.raise(floor);
            tree.counters
                .moves
                .fetch_add(may_move.into(), Ordering::AcqRel);
        }))
    }
}

pub(crate) fn drop_from_cache(tree: &Tree, changing: &mut Changing, key: &Bytes) {
    let Some(([tag, ino @ ..], name)) = key.split_first_chunk::<9>() else {
        return;
    };
    let ino = u64::from_be_bytes(*ino);
    if b"id".contains(tag) {
        changing.note_inode(ino);
    }
    match tag {
        b'i' => tree.cache.change_inode(changing, ino),
        b't' => tree.cache.change_time(changing, ino),
        b'd' => tree
            .cache
            .change_dentry(changing, ino, &String::from_utf8_lossy(name)),
        _ => {}
    }
}
