//! Epochs, which fence earlier writers, and the ownership of a prefix.
//!
//! A node begins an epoch before it first changes a zone's blobs. The commit that begins it makes
//! all later commits of earlier epochs fail, which is enough among nodes that share one metastore.
//!
//! A copy of the metastore is not fenced that way, so the bucket also has a record of the newest
//! epoch, and each blob's name counts the commits before its upload. A metastore that is behind
//! either of them begins no epoch, and a writer whose record is gone changes nothing more.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Error, Guard, Op, Outcome, PutMode, Result, Revision, Value};
use parking_lot::Mutex;

use super::index::{self, BINDING, Binding, COMMITS, LOCATION, unchanged, use_reserve};
use super::objects::{BLOBS, PAGE, WRITERS, blobs_at, epoch_of};
use super::{Zone, error};
use crate::error::{emptied, read_only};
use crate::owner::{MARK, MARK_PREFIX, RECORDS};

/// How long a request waits for an epoch to begin.
const BEGIN_WITHIN: Duration = Duration::from_secs(60);

/// A period in which only this node changes a zone's index.
pub(super) struct Epoch {
    pub(super) number: u64,
    pub(super) protected_below: u64,
    /// The names that may still enter the index.
    pub(super) pending: Mutex<HashSet<String>>,
    /// The number of acknowledged commits.
    pub(super) commits: AtomicU64,
    /// The revision of the binding.
    revision: Revision,
    record: String,
    /// Whether a commit may still be applied. Only a new epoch rules that out.
    is_in_doubt: AtomicBool,
}

#[nexus_macros::compile_once]
impl Zone {
    /// Returns the current epoch, and begins one if necessary.
    pub(super) async fn epoch(&self) -> Result<Arc<Epoch>> {
        if self.is_read_only {
            return Err(read_only());
        }
        let begun = tokio::time::timeout(BEGIN_WITHIN, self.current_or_next()).await;
        let begun = begun.unwrap_or_else(|_| Err(error::unreachable()));
        begun.map_err(|error| self.located(error))
    }
}

impl Zone {
    /// Commits a change of the index, unless the epoch has ended.
    pub(super) async fn commit(
        &self,
        epoch: &Epoch,
        mut guards: Vec<Guard>,
        mut ops: Vec<Op>,
    ) -> Result<()> {
        guards.push(Guard::RevisionIs(BINDING.into(), epoch.revision));
        ops.push(Op::Add(COMMITS.into(), 1));
        let committed = self.index.commit(guards, ops).await;
        if matches!(&committed, Err(error) if error.outcome() == Outcome::Unknown) {
            epoch.is_in_doubt.store(true, Ordering::Release);
        }
        committed?.ok_or_else(error::superseded)?;
        epoch.commits.fetch_add(1, Ordering::AcqRel);
        Ok(())
    }

    /// Fails if a later writer has removed the epoch's record from the bucket.
    pub(super) async fn check_writer(&self, epoch: &Epoch) -> Result<()> {
        let record = self.objects.head(&epoch.record).await?;
        record.map(drop).ok_or_else(error::superseded)
    }

    /// Returns whether the zone already uses a bucket. Fails if that is not this node's bucket.
    pub(super) async fn check_location(&self) -> Result<bool> {
        let config = &self.bucket.config;
        match self.index.get(LOCATION).await? {
            Some(row) if row.bytes != config.location && !config.adopt => {
                Err(error::elsewhere(&String::from_utf8_lossy(&row.bytes)))
            }
            row => Ok(row.is_some()),
        }
    }

    /// Fails if the prefix has any owner.
    pub(super) async fn check_vacant(&self) -> Result<()> {
        let checked = self.has_mark(None).await;
        checked.map(drop).map_err(|error| self.located(error))
    }

    fn located(&self, error: Error) -> Error {
        error.with("prefix", self.objects.location())
    }

    async fn current_or_next(&self) -> Result<Arc<Epoch>> {
        let mut current = self.epoch.lock().await;
        if let Some(epoch) = &*current
            && !epoch.is_in_doubt.load(Ordering::Acquire)
        {
            return Ok(Arc::clone(epoch));
        }
        loop {
            if let Some(epoch) = self.try_begin(current.is_some()).await? {
                self.announce(&epoch).await?;
                return Ok(Arc::clone(current.insert(Arc::new(epoch))));
            }
        }
    }

    /// Commits the next epoch. Returns `None` if the rows have changed and must be read again.
    async fn try_begin(&self, was_writer: bool) -> Result<Option<Epoch>> {
        let config = &self.bucket.config;
        let (row, commits) = (
            self.index.get(BINDING).await?,
            self.index.get(COMMITS).await?,
        );
        let guards = vec![
            unchanged(BINDING, row.as_ref()),
            unchanged(COMMITS, commits.as_ref()),
        ];
        let Some(row) = row else {
            // The id is committed before the mark is written, so that a crash cannot lose it.
            let binding = Binding {
                id: self.bucket.random(),
                ..Binding::default()
            };
            let ops = vec![index::put(BINDING, &binding), use_reserve()];
            return self.index.commit(guards, ops).await.map(|_| None);
        };
        let mut binding: Binding = index::decode(&row)?;
        if was_writer && binding.writer != self.token {
            return Err(error::superseded());
        }
        self.check_location().await?;
        self.claim(&binding).await?;
        if let Some(newest) = self.epoch_ahead(&binding, commits).await? {
            if !config.adopt {
                // The commit tells a stale metastore from the stale reads of a deposed leader.
                let confirmed = self.index.commit(guards, vec![use_reserve()]).await?;
                return confirmed.map_or(Ok(None), |_| Err(error::behind()));
            }
            let prefix = self.objects.location();
            tracing::warn!(
                prefix,
                "taking over a bucket prefix that is ahead of the metadata"
            );
            (binding.epoch, binding.protected_below) = (newest, newest.saturating_add(1));
        }
        if !config.keep_adopted {
            binding.protected_below = 0;
        }
        (binding.epoch, binding.writer) = (binding.epoch.saturating_add(1), self.token.clone());
        let mut ops = vec![
            index::put(BINDING, &binding),
            Op::Put(LOCATION.into(), config.location.clone().into()),
            Op::Delete(COMMITS.into()),
        ];
        ops.extend(self.format().await?);
        Ok(self.index.commit(guards, ops).await?.map(|revision| Epoch {
            number: binding.epoch,
            protected_below: binding.protected_below,
            pending: Mutex::default(),
            commits: AtomicU64::new(0),
            revision,
            record: format!("{WRITERS}{:016x}-{}", binding.epoch, self.token),
            is_in_doubt: AtomicBool::new(false),
        }))
    }

    /// Checks the prefix's mark, and writes it if the zone has not used the prefix yet.
    async fn claim(&self, binding: &Binding) -> Result<()> {
        let own = format!("{MARK_PREFIX}{}", binding.id);
        if binding.epoch == 0 && self.may_have_lost_binding() {
            self.objects
                .put(MARK, own.clone().into(), PutMode::Overwrite)
                .await?;
        } else if binding.epoch == 0 && !self.has_mark(Some(&own)).await? {
            self.objects
                .put(MARK, own.clone().into(), PutMode::IfAbsent)
                .await?;
        }
        self.has_mark(Some(&own))
            .await?
            .then_some(())
            .ok_or_else(emptied)
    }

    /// Returns whether the zone may have been restored to a time before its first upload. The root
    /// zone's mark shows that the prefix is this database's.
    pub(super) fn may_have_lost_binding(&self) -> bool {
        self.bucket.recovery.is_some() && self.bucket.config.adopt && !self.objects.is_root()
    }

    /// Returns whether the prefix has the mark `own`. Fails if the prefix has another owner.
    async fn has_mark(&self, own: Option<&str>) -> Result<bool> {
        // A single node writes its owner record before its mark.
        let (mark, records) =
            futures::try_join!(self.objects.read(MARK), self.objects.list(RECORDS, None, 1))?;
        match mark {
            _ if !records.is_empty() => Err(error::of_a_single_node()),
            None => Ok(false),
            Some(mark) if own.is_some_and(|own| own.as_bytes() == mark) => Ok(true),
            Some(mark) if mark.starts_with(MARK_PREFIX.as_bytes()) => {
                Err(error::of_another_cluster())
            }
            Some(_) => Err(error::of_a_single_node()),
        }
    }

    /// Returns the bucket's newest epoch if the bucket shows a commit that the metastore lacks.
    async fn epoch_ahead(&self, binding: &Binding, commits: Option<Value>) -> Result<Option<u64>> {
        let commits = commits.map_or(Ok([0; 8]), |row| row.bytes[..].try_into());
        let commits = u64::from_be_bytes(commits.map_err(|_| error::damaged_row())?);
        let unknown = blobs_at(binding.epoch, commits.saturating_add(1));
        let (blobs, mut records) = futures::try_join!(
            self.objects.list(BLOBS, Some(&unknown), 1),
            self.objects.list(WRITERS, None, PAGE)
        )?;
        records.retain(|record| epoch_of(record) > Some(binding.epoch));
        Ok(blobs
            .iter()
            .chain(&records)
            .filter_map(|name| epoch_of(name))
            .max())
    }

    /// Writes the epoch's record and removes the earlier records.
    async fn announce(&self, epoch: &Epoch) -> Result<()> {
        self.objects
            .put(&epoch.record, Bytes::new(), PutMode::Overwrite)
            .await?;
        let mut others = self.objects.list(WRITERS, None, PAGE).await?;
        others.retain(|record| epoch_of(record).is_some() && *record != epoch.record);
        if others.iter().any(|record| *record > epoch.record) {
            return Err(error::superseded());
        }
        self.objects.delete_all(others).await
    }
}
