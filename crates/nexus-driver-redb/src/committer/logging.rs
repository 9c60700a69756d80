//! The committer's use of the write-ahead log. The log is created with the first write to the file
//! and removed when the store is closed, so a store that is only read, or closed, is a single file.

use std::sync::Arc;
use std::time::Instant;

use nexus_kernel::Revision;

use super::Committer;
use crate::batch::{Facts, Failure};
use crate::memtable::Memtable;
use crate::wal::{self, Prefix, Wal};

impl Committer {
    /// Returns the changes up to `newest` that are not durable, if they fit in one record.
    pub(super) fn loggable_until(&self, newest: Revision) -> Option<Prefix> {
        let prefix = self.unlogged.whole(self.durable, newest)?;
        let fits = self.wal.as_ref()?.fits(prefix.bytes());
        (fits && self.spare_bytes() >= wal::GROWTH_MAX).then_some(prefix)
    }

    /// Returns the visible changes that are not durable, if they fit in one record.
    pub(super) fn loggable(&self) -> Option<Prefix> {
        self.loggable_until(self.visible)
    }

    /// Appends changes to the log. The barrier must have completed since they were made. Returns
    /// false if they no longer fit, or if the buffer has lost them.
    pub(super) fn log(
        &mut self,
        prefix: Prefix,
        renews_reservation: bool,
    ) -> Result<bool, Failure> {
        let Facts { reserved, .. } = self.facts(prefix.newest, renews_reservation);
        let checks = Arc::clone(&self.view().opened.checks);
        let wal = self.wal.as_mut().filter(|wal| wal.fits(prefix.bytes()));
        let (Some(wal), Some(changes)) = (wal, self.unlogged.get(prefix)) else {
            return Ok(false);
        };
        let appended = wal.append(changes, prefix.newest, reserved, &checks);
        appended.map_err(Failure::during)?;
        self.unlogged.logged(prefix);
        self.reserved = reserved;
        Ok(true)
    }

    /// Starts a checkpoint early enough for the log to have room until it ends.
    pub(super) fn keep_room_in_wal(&mut self, now: Instant) {
        let is_half_full = self.wal.as_ref().is_some_and(Wal::is_half_full);
        if is_half_full && self.view().sealed().is_none() {
            self.seal(now);
        }
    }

    /// Creates the log if there is none. The caller must record it with a write to the file.
    pub(super) fn create_wal(&mut self) {
        let has_space = self.spare_bytes() >= wal::GROWTH_MAX;
        let (None, Some(place), true) = (&self.wal, &self.wal_place, has_space) else {
            return;
        };
        match Wal::create(place, self.memtable_bytes_max) {
            Ok(wal) => self.wal = Some(wal),
            Err(cause) => {
                tracing::warn!(%cause, "could not create the metastore's write-ahead log; durable commits are slower \
                     until the store is opened again");
                self.wal_place = None;
            }
        }
    }

    /// Writes everything to the file with this reservation, and removes the log.
    pub(super) fn write_and_remove_wal(&mut self, reserved: Revision) -> Result<(), Failure> {
        self.barrier.flush().map_err(Failure::Barrier)?;
        let facts = Facts {
            newest: self.visible,
            reserved,
            wal: None,
        };
        self.write(&Memtable::default(), facts)?;
        match (self.wal.take(), &self.wal_place) {
            (Some(_), Some(place)) => place.remove().map_err(Failure::before),
            _ => Ok(()),
        }
    }
}
