//! The Raft group's part in a consistency check: holding the rows to be compared, and quarantining
//! this member.

use std::sync::Arc;

use nexus_kernel::{Error, MetastoreSnapshot, Result};

use super::{ELECTION_TICKS, Group};
use crate::error::{contradicted, rolled_back};
use crate::wire::Head;

/// How many ticks the snapshot for a check is held if it is not requested. Meanwhile the store
/// cannot reuse freed space.
const CHECKED_TICKS: u64 = 200;

impl Group {
    pub(crate) fn keep_checked(&mut self, index: u64, rows: Arc<dyn MetastoreSnapshot>) {
        self.checked = Some((index, self.ticks, rows));
    }

    pub(super) fn expire_checked(&mut self) {
        self.checked
            .take_if(|(_, since, _)| self.ticks - *since > CHECKED_TICKS);
    }

    pub(crate) fn has_applied(&self, index: u64) -> bool {
        self.applied >= index
    }

    pub(crate) fn take_checked(&mut self, index: u64) -> Result<Arc<dyn MetastoreSnapshot>> {
        let (_, _, rows) = self
            .checked
            .take_if(|(at, ..)| *at == index)
            .ok_or_else(|| {
                Error::unavailable(
                    "this node no longer has the snapshot for the consistency check; run \
                     the check again",
                )
            })?;
        Ok(rows)
    }

    pub(crate) fn quarantine(&mut self) {
        self.stop_for_good(|head| head.is_quarantined = true);
    }

    /// Stores why this member must never run again. It stops after a delay that lets it respond.
    pub(super) fn stop_for_good(&mut self, mark: fn(&mut Head)) {
        if self.stops_at.is_some() {
            return;
        }
        mark(&mut self.raw.mut_store().head);
        self.write(false, Vec::new());
        self.stops_at = Some(self.ticks + ELECTION_TICKS as u64);
    }

    pub(super) fn check_quarantine(&self) -> Result<()> {
        match self.stops_at {
            Some(tick) if self.ticks >= tick && self.written == self.writes => {
                check_may_run(&self.raw.store().head)
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn check_may_run(head: &Head) -> Result<()> {
    match head {
        _ if head.is_quarantined => Err(quarantined()),
        _ if head.is_restored => Err(rolled_back()),
        _ if head.has_diverged => Err(contradicted()),
        _ => Ok(()),
    }
}

fn quarantined() -> Error {
    Error::corrupt(
        "this node is quarantined because its metastore differs from those of the other \
         members; keep its data folder for diagnosis, remove the node, and join again \
         with an empty folder",
    )
}
