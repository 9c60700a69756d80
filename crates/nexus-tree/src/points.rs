//! From a point in time to the revision that it names.

use std::time::Duration;

use nexus_api::time::nanos;
use nexus_kernel::{Error, Freshness, Result, Revision, Timestamp};

use crate::errors::collected;
use crate::keys;
use crate::records::{self, LogRecord};
use crate::snapshot_record::{SnapshotRecord, no_such_snapshot};
use crate::tree::Tree;
use crate::types::At;
use crate::view::View;

#[nexus_macros::declare_send]
impl Tree {
    /// The state that `at` names.
    pub async fn view(&self, at: At) -> Result<View<'_>> {
        let at = match at {
            At::Latest => None,
            At::AtLeast(revision) => {
                self.check_reached(revision).await?;
                None
            }
            At::Revision(revision) => {
                self.check_readable(revision).await?;
                Some(revision)
            }
            At::Time(time) => Some(self.readable_at(time).await?),
            At::Ago(age) => {
                let revision = self.revision_ago(age).await?;
                self.check_readable(revision).await?;
                Some(revision)
            }
            At::Operation(revision) => Some(self.operation(revision).await?),
            At::Snapshot(name) => Some(self.snapshot_revision(&name).await?),
        };
        Ok(View {
            tree: self,
            at,
            fresh: false,
            overlay: None,
        })
    }

    pub async fn check_reached(&self, revision: Revision) -> Result<()> {
        let newest = self.revision().await?;
        if revision <= newest {
            return Ok(());
        }
        Err(
            Error::invalid("that revision is still to come; ask for one that a write has returned")
                .with("revision", revision)
                .with("newest", newest),
        )
    }

    /// Refuses a revision that is still to come, or that history does not reach back to.
    pub async fn check_readable(&self, revision: Revision) -> Result<()> {
        self.check_reached(revision).await?;
        self.check_not_collected(revision).await
    }

    /// Where history begins: what was before has been collected, but for what is pinned.
    pub fn oldest_readable(&self) -> Revision {
        self.floor.get()
    }

    /// Refuses a revision before the oldest readable one, unless it is pinned. Who reads rows as
    /// of a revision asks after it has read them: what it needed was there if it still is.
    pub async fn check_not_collected(&self, revision: Revision) -> Result<()> {
        let floor = self.floor.get();
        if revision >= floor || self.is_pinned(revision).await? {
            return Ok(());
        }
        Err(collected(floor).with("revision", revision))
    }

    /// Whether something holds on to this very revision.
    async fn is_pinned(&self, revision: Revision) -> Result<bool> {
        Ok(self.first_row(keys::pins_of(revision)).await?.is_some())
    }

    /// The revision of an operation, which must be one.
    async fn operation(&self, revision: Revision) -> Result<Revision> {
        self.check_readable(revision).await?;
        let before = Revision(revision.0.saturating_sub(1));
        match self.first_record_after(before, revision).await? {
            Some((found, _)) if found == revision => Ok(revision),
            _ => Err(Error::not_found(
                "there is no operation of this number; the log tells which there are",
            )
            .with("operation", revision)),
        }
    }

    async fn snapshot_revision(&self, name: &str) -> Result<Revision> {
        let found = self
            .metastore
            .get(&keys::snapshot(name), Freshness::Linearizable)
            .await?;
        let found = found.ok_or_else(|| no_such_snapshot(name))?;
        Ok(SnapshotRecord::decode_row(found)?.revision())
    }

    async fn readable_at(&self, time: Timestamp) -> Result<Revision> {
        let revision = self.revision_at(time).await?;
        self.check_readable(revision).await?;
        Ok(revision)
    }

    /// The last revision so long before `now`.
    pub async fn revision_before(&self, now: Timestamp, age: Duration) -> Result<Revision> {
        self.revision_at(now.plus_nanos(-nanos(age))).await
    }

    /// The last revision at or before `time`: times rise along the log, but for changes that were
    /// under way together.
    async fn revision_at(&self, time: Timestamp) -> Result<Revision> {
        self.last_with(|record| record.time <= time.0).await
    }

    /// The last revision so long ago, whatever the clock was set to since.
    async fn revision_ago(&self, age: Duration) -> Result<Revision> {
        let then = self.moments.steady().saturating_sub(nanos(age));
        self.last_with(|record| record.steady() <= then).await
    }

    /// A binary search for the last record of which something holds that holds for those before.
    async fn last_with(&self, holds: impl Fn(&LogRecord) -> bool) -> Result<Revision> {
        let newest = self.revision().await?;
        let (mut low, mut high) = (Revision::ZERO, newest);
        while low < high {
            let middle = Revision(low.0 + (high.0 - low.0) / 2);
            match self.first_record_after(middle, newest).await? {
                Some((revision, record)) if holds(&record) => low = revision,
                _ => high = middle,
            }
        }
        Ok(low)
    }

    async fn first_record_after(
        &self,
        after: Revision,
        until: Revision,
    ) -> Result<Option<(Revision, LogRecord)>> {
        let Some(entry) = self.first_row(keys::log_between(after, until)).await? else {
            return Ok(None);
        };
        let revision = Revision(keys::last_number(&entry.key));
        Ok(Some((revision, records::decode(entry.value.bytes)?)))
    }
}
