//! Resolves a point in history ([`At`]) to a revision, and checks that the revision is readable.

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
    /// Returns a view of the state that `at` specifies.
    pub async fn view(&self, at: At) -> Result<View<'_>> {
        let at = match at {
            At::Latest => None,
            at => Box::pin(self.revision_to_view(at)).await?,
        };
        Ok(View {
            tree: self,
            at,
            fresh: false,
            overlay: None,
            baseline: None,
        })
    }

    /// Returns the revision that a view of `at` reads, or `None` for the latest.
    async fn revision_to_view(&self, at: At) -> Result<Option<Revision>> {
        Ok(match at {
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
        })
    }

    pub async fn check_reached(&self, revision: Revision) -> Result<()> {
        let newest = self.revision().await?;
        if revision <= newest {
            return self.lost.check(revision);
        }
        Err(Error::invalid(
            "the revision does not exist yet; specify a revision that a write has returned",
        )
        .with("revision", revision)
        .with("newest", newest))
    }

    /// Fails if a revision is in the future or has been removed from the history.
    pub async fn check_readable(&self, revision: Revision) -> Result<()> {
        self.check_reached(revision).await?;
        self.check_not_collected(revision).await
    }

    /// Returns the oldest readable revision. Earlier revisions have been collected unless they are
    /// pinned.
    pub fn oldest_readable(&self) -> Revision {
        self.floor.get()
    }

    /// Fails if a revision is older than the oldest readable one and is not pinned. A reader of
    /// history calls this after reading its rows: if the revision is still readable, no row was
    /// missing.
    pub async fn check_not_collected(&self, revision: Revision) -> Result<()> {
        let floor = self.floor.get();
        if revision >= floor || self.is_pinned(revision).await? {
            return Ok(());
        }
        Err(collected(floor).with("revision", revision))
    }

    /// Returns whether exactly this revision is pinned.
    async fn is_pinned(&self, revision: Revision) -> Result<bool> {
        Ok(self.first_row(keys::pins_of(revision)).await?.is_some())
    }

    /// Checks that an operation with this revision exists, and returns the revision.
    async fn operation(&self, revision: Revision) -> Result<Revision> {
        self.check_readable(revision).await?;
        let before = Revision(revision.0.saturating_sub(1));
        match self.first_record_after(before, revision).await? {
            Some((found, _)) if found == revision => Ok(revision),
            _ => Err(Error::not_found(
                "there is no operation with this number; `nexus log` lists the operations",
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

    /// Returns the last revision that is at least `age` older than `now`.
    pub async fn revision_before(&self, now: Timestamp, age: Duration) -> Result<Revision> {
        self.revision_at(now.plus_nanos(-nanos(age))).await
    }

    /// Returns the last revision at or before `time`. Times increase along the log, except among
    /// concurrent changes.
    pub async fn revision_at(&self, time: Timestamp) -> Result<Revision> {
        self.last_with(|record| record.time <= time.0).await
    }

    /// Returns the last revision that is at least `age` old, even if the clock has been set back
    /// since.
    async fn revision_ago(&self, age: Duration) -> Result<Revision> {
        let then = self.moments.steady().saturating_sub(nanos(age));
        self.last_with(|record| record.steady() <= then).await
    }

    /// Finds the last record that satisfies `holds` by binary search. The predicate must also hold
    /// for all earlier records, except among concurrent changes.
    ///
    /// The search sets the bits of the result from the highest down, so the records that it tries
    /// do not depend on the length of the log. A time therefore always gives the same revision,
    /// even among concurrent changes. Thinning retention relies on that.
    async fn last_with(&self, holds: impl Fn(&LogRecord) -> bool) -> Result<Revision> {
        let newest = self.revision().await?;
        let (mut bits, mut found) = (0, Revision::ZERO);
        for bit in (0..u64::BITS).rev() {
            let tried = Revision(bits | 1 << bit);
            if found < tried
                && tried <= newest
                && let Some((revision, record)) = self
                    .first_record_after(Revision(tried.0 - 1), newest)
                    .await?
                && holds(&record)
            {
                found = revision;
            }
            if tried <= found {
                bits = tried.0;
            }
        }
        Ok(found)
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
