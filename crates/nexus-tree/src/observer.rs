//! Keeps a tree's in-memory state up to date while another process changes its rows.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use nexus_kernel::{AfterCommit, CommitObserver, KeyRange, Op, Result, Revision};

use crate::cache::Changing;
use crate::floor::Floor;
use crate::tree::{FormatRecord, Tree};
use crate::{keys, records};

struct Observer {
    tree: Weak<Tree>,
    /// Ranges of rows that were loaded once and are never reloaded.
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
        Ok(())
    }
}

impl Observer {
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
        let tree = self
            .tree
            .upgrade()
            .filter(|_| ops.iter().all(|op| self.can_follow(op)))?;
        let (mut changing, mut floor, mut may_move) = (Changing::default(), Revision::ZERO, false);
        for op in ops {
            match op {
                Op::Put(key, value) | Op::Max(key, value) if key == keys::COMPACTED => {
                    floor = Revision(keys::last_number(value));
                }
                Op::Put(key, part) if keys::all_parts().contains(key) => {
                    tree.expect_fork(&records::decode(part.clone()).unwrap_or_default());
                }
                Op::Put(key, _) | Op::Delete(key) | Op::Max(key, _) => {
                    may_move |= key.starts_with(b"d");
                    drop_from_cache(&tree, &mut changing, key);
                }
                _ => {}
            }
        }
        Some(Box::new(move |applied| {
            let Some(revision) = applied else {
                return tree.cache.unchanged(changing);
            };
            tree.cache.changed_elsewhere(revision, changing);
            tree.floor.raise(floor);
            tree.counters
                .moves
                .fetch_add(may_move.into(), Ordering::AcqRel);
        }))
    }
}

fn drop_from_cache(tree: &Tree, changing: &mut Changing, key: &Bytes) {
    let Some(([tag, ino @ ..], name)) = key.split_first_chunk::<9>() else {
        return;
    };
    let ino = u64::from_be_bytes(*ino);
    match tag {
        b'i' => tree.cache.change_inode(changing, ino),
        b't' => tree.cache.change_time(changing, ino),
        b'd' => tree
            .cache
            .change_dentry(changing, ino, &String::from_utf8_lossy(name)),
        _ => {}
    }
}
