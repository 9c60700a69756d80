//! The epochs of a fork. An update ends one epoch, and begins another with a later base.
//!
//! Within an epoch, the rows of a fork are never deleted, so a key that has a row but no state at
//! some revision was absent then. An update deletes the rows that are no longer needed. It therefore
//! records the *span* of epochs in which each row existed. Outside its spans, a key is inherited.

use nexus_kernel::{Entry, Result, Revision};
use prost::Message;

use super::bases::{Epoch, UpdateRecord};
use super::parts::Part;
use crate::keys;
use crate::records;
use crate::tree::Tree;
use crate::view::View;

/// A time in which a fork had a row.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct SpanRecord {
    #[prost(uint64, tag = "1")]
    pub since: u64,
    /// For a file, what is added to the version that it inherits after the span, so that its
    /// versions keep growing.
    #[prost(uint64, tag = "2")]
    pub versions: u64,
}

/// A conflict in which an update has kept the fork's side, or a file that has kept the fork's inode.
#[derive(Clone, PartialEq, Message)]
pub struct ConflictRecord {
    /// The origin's entry in the fork's numbers or, if the origin has none, the fork's entry.
    #[prost(uint64, tag = "1")]
    pub ino: u64,
    #[prost(uint32, tag = "2")]
    pub kind: u32,
    /// The directory and the name of the entry.
    #[prost(uint64, tag = "3")]
    pub parent: u64,
    #[prost(string, tag = "4")]
    pub name: String,
    /// For contents, the revision and the inode of their common ancestor. For a file that has kept its
    /// inode, 0 and that inode. Otherwise 0.
    #[prost(uint64, tag = "5")]
    pub base: u64,
    #[prost(uint64, tag = "6")]
    pub base_ino: u64,
}

fn epoch_of(part: &Part, update: Option<Entry>) -> Result<Epoch> {
    let Some(row) = update else {
        return Ok(Epoch {
            since: part.since,
            base: part.base(),
            time: part.record.time,
        });
    };
    let update: UpdateRecord = records::decode(row.value.bytes)?;
    Ok(Epoch {
        since: Revision(keys::last_number(&row.key)),
        base: Revision(update.base),
        time: update.time,
    })
}

#[nexus_macros::declare_send]
impl Tree {
    /// Returns the epoch of a fork at a revision, or its latest one.
    pub async fn epoch(&self, part: &Part, at: Option<Revision>) -> Result<Epoch> {
        let (fork, cache) = (part.fork(), &self.cache.forks);
        let generation = cache.generation(fork);
        let latest = match cache.epoch(fork, generation) {
            Some(epoch) => epoch,
            None => {
                let epoch = Box::pin(self.read_epoch(part, Revision::MAX)).await?;
                cache.fill_epoch(fork, generation, epoch);
                epoch
            }
        };
        match at.filter(|at| *at < latest.since) {
            Some(at) => Box::pin(self.read_epoch(part, at)).await,
            None => Ok(latest),
        }
    }

    async fn read_epoch(&self, part: &Part, at: Revision) -> Result<Epoch> {
        let updates = keys::fork_updates_until(part.fork(), at);
        epoch_of(part, self.last_row(updates).await?)
    }

    /// Returns the first update that has brought a revision of the origin into a fork.
    pub async fn update_with(&self, part: &Part, change: Revision) -> Result<Option<Revision>> {
        let mut after = change;
        loop {
            let later = keys::fork_updates_between(part.fork(), after, Revision::MAX);
            let Some(row) = self.first_row(later).await? else {
                return Ok(None);
            };
            let epoch = epoch_of(part, Some(row))?;
            if epoch.base >= change {
                return Ok(Some(epoch.since));
            }
            after = epoch.since;
        }
    }

    /// Returns whether anything that a fork could inherit may have changed since its base. It reads
    /// only memory, except the first time.
    pub async fn is_behind(&self, part: &Part) -> Result<bool> {
        let (base, mut is_behind) = (self.epoch(part, None).await?.base, false);
        for pair in &part.record.pairs {
            is_behind |= self.last_change_in(pair.source).await? > base;
        }
        Ok(is_behind)
    }

    /// Returns a revision after which no inode of a part has changed, and watches it from now on.
    pub async fn last_change_in(&self, part: u64) -> Result<Revision> {
        let cache = &self.cache.forks;
        if let Some(revision) = cache.last_change(part) {
            return Ok(revision);
        }
        cache.watch(part, self.revision().await?);
        // A commit may have ended just before the watch began.
        let revision = self.revision().await?;
        cache.note_changes(revision, [part]);
        Ok(revision)
    }
}

#[nexus_macros::declare_send]
impl View<'_> {
    /// Returns the epoch of a fork in this view.
    pub async fn epoch(&self, part: &Part) -> Result<Epoch> {
        match self.baseline_of(part) {
            Some(epoch) => Ok(epoch),
            None => self.tree.epoch(part, self.at).await,
        }
    }

    pub(crate) fn baseline_of(&self, part: &Part) -> Option<Epoch> {
        let baseline = self.baseline.filter(|it| it.fork == part.fork())?;
        Some(baseline.epoch)
    }

    /// Returns whether this view ignores the rows of the fork that an inode belongs to.
    pub(crate) async fn skips_rows(&self, ino: u64) -> Result<bool> {
        if self.baseline.is_none() {
            return Ok(false);
        }
        let part = self.part(ino).await?;
        Ok(part.is_some_and(|part| self.baseline_of(&part).is_some()))
    }

    /// Returns whether a key of the inode or directory `ino` is inherited, given that it has no stored
    /// state in this view. Call this after reading whether it `has_row` now.
    pub(crate) async fn inherits(&self, ino: u64, key: &[u8], has_row: bool) -> Result<bool> {
        let Some(part) = self.part(ino).await? else {
            return Ok(false);
        };
        let latest = self.tree.epoch(&part, None).await?;
        let Some(at) = self.at.filter(|at| *at < latest.since) else {
            return Ok(!has_row);
        };
        // An update ends the open span, so that must be read first.
        let open = self.get(&keys::open_span(part.fork(), key)).await?;
        let later = keys::spans_between(part.fork(), key, at, Revision::MAX);
        let ended = self.tree.first_row(later).await?.map(|row| row.value);
        let Some(span) = ended.or(open) else {
            return Ok(true);
        };
        Ok(records::decode::<SpanRecord>(span.bytes)?.since > at.0)
    }

    /// Returns what is added to the version that a file inherits in an epoch.
    pub(crate) async fn added_versions(&self, part: &Part, epoch: Epoch, ino: u64) -> Result<u64> {
        if epoch.since == part.since {
            return Ok(0);
        }
        let ended =
            keys::spans_between(part.fork(), &keys::inode(ino), Revision::ZERO, epoch.since);
        match self.tree.last_row(ended).await? {
            Some(row) => Ok(records::decode::<SpanRecord>(row.value.bytes)?.versions),
            None => Ok(0),
        }
    }
}
