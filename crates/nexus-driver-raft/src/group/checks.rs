//! A group's part in comparing the nodes.

use std::sync::Arc;

use nexus_kernel::{Error, MetastoreSnapshot, Result};

use super::{ELECTION_TICKS, Group};

/// How long the rows of a check wait to be asked for. Meanwhile their store reuses no room.
const CHECKED_TICKS: u64 = 200;

impl Group {
    pub(crate) fn keep_checked(&mut self, index: u64, rows: Arc<dyn MetastoreSnapshot>) {
        self.checked = Some((index, self.ticks, rows));
    }

    pub(super) fn let_checked_go(&mut self) {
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
                    "this node has not kept the rows that are to be compared; check again",
                )
            })?;
        Ok(rows)
    }

    /// It stops for good, once it could answer who has said so.
    pub(crate) fn quarantine(&mut self) {
        self.raw.mut_store().head.is_quarantined = true;
        self.write(false, Vec::new());
        self.stops_at = Some(self.ticks + ELECTION_TICKS as u64);
    }

    pub(super) fn check_quarantine(&self) -> Result<()> {
        match self.stops_at {
            Some(tick) if self.ticks >= tick && self.written == self.writes => Err(quarantined()),
            _ => Ok(()),
        }
    }
}

pub(super) fn quarantined() -> Error {
    Error::corrupt(
        "this node is quarantined: its metastore differs from that of the others; keep its folder to find out why, remove the node, and have a new folder join",
    )
}
