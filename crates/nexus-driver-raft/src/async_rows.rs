//! The rows in which a zone records async mode and its failovers. Ordinary transactions write them.

use bytes::Bytes;
use nexus_kernel::{Freshness, Metastore, Op, Result, Txn};
use prost::Message;

use crate::command;
use crate::wire::command::What;
use crate::wire::{self, AsyncPeriod, Command, Failover, Failovers};

/// Exists while the zone is in async mode.
pub(crate) const MODE: &[u8] = b"\xffraft/async";
/// An [`AsyncPeriod`], which exists while a leader may acknowledge uncommitted entries.
pub(crate) const PERIOD: &[u8] = b"\xffraft/period";
/// The [`Failovers`].
pub(crate) const FAILOVERS: &[u8] = b"\xffraft/failovers";
/// The first and the last revision that each failover skipped, as big-endian numbers. `nexus-tree`
/// reads this row in order to refuse those revisions.
pub(crate) const SKIPPED: &[u8] = b"\xffraft/skipped";

/// How many failovers a zone remembers.
pub(crate) const FAILOVERS_MAX: usize = 100;

/// Returns whether a copy of a zone's rows says that the zone is in async mode.
///
/// # Errors
///
/// Any error from the store.
pub async fn is_async(rows: &dyn Metastore) -> Result<bool> {
    Ok(rows.get(MODE, Freshness::Local).await?.is_some())
}

pub(crate) async fn period(rows: &dyn Metastore) -> Result<Option<AsyncPeriod>> {
    let row = rows.get(PERIOD, Freshness::Local).await?;
    row.map(|row| wire::decode("the async period", row.bytes))
        .transpose()
}

pub(crate) fn transaction(ops: Vec<Op>) -> What {
    What::Transaction(command::to_wire(Txn {
        ops,
        ..Txn::default()
    }))
}

pub(crate) fn entry(ops: Vec<Op>) -> Vec<u8> {
    Command {
        what: Some(transaction(ops)),
    }
    .encode_to_vec()
}

impl Failovers {
    pub(crate) async fn read(rows: &dyn Metastore) -> Result<Self> {
        let row = rows.get(FAILOVERS, Freshness::Local).await?;
        wire::decode("the failovers", row.map_or(Bytes::new(), |row| row.bytes))
    }

    /// Returns whether the failover from `period` has been recorded.
    pub(crate) fn has(&self, period: &AsyncPeriod) -> bool {
        self.all
            .last()
            .is_some_and(|it| it.period.as_ref() == Some(period))
    }

    /// Records that the revisions up to `kept` have survived, and that the next `count` are skipped.
    pub(crate) fn add(&mut self, period: AsyncPeriod, kept: u64, count: u64, time_ns: i64) {
        if self.all.len() >= FAILOVERS_MAX {
            self.all.remove(0);
        }
        self.all.push(Failover {
            period: Some(period),
            kept,
            skipped_until: kept + count,
            acknowledged: None,
            time_ns,
        });
    }

    pub(crate) fn skips(&self, revision: u64) -> bool {
        self.all
            .iter()
            .any(|it| it.kept < revision && revision <= it.skipped_until)
    }

    /// Returns the operations that store this list.
    pub(crate) fn ops(&self) -> Vec<Op> {
        let bounds = self
            .all
            .iter()
            .flat_map(|it| [it.kept + 1, it.skipped_until]);
        vec![
            Op::Put(FAILOVERS.into(), self.encode_to_vec().into()),
            Op::Put(SKIPPED.into(), bounds.flat_map(u64::to_be_bytes).collect()),
        ]
    }
}
