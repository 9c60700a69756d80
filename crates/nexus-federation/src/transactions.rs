//! Batches and renames that span zones, with two-phase commit.
//!
//! The zones are taken in the order of their names. All but the last prepare their parts. The last
//! commits its part together with the decision, and the others then apply theirs. The coordinator
//! stores nothing: a zone that is left with a part asks the deciding zone for the outcome.
//!
//! This file has the messages. Members of different versions exchange them, so they must keep their
//! form.

use nexus_api::crossing::Parts;
use nexus_api::{Batch, BatchChanged, Operation, Right, Row, Verb};
use nexus_dispatch::{AnyRequest, Request};
use nexus_fs::across_zones::{Move, Phase, Transfer};
use serde::{Deserialize, Serialize};

use crate::transport::sent::Proto;

pub(crate) mod backup;
mod coordinator;
pub(crate) mod cut;
pub(crate) mod hold;
mod participant;
mod plan;
#[cfg(test)]
mod tests;

/// Finds the zone of each path. The flag says whether a mount point or link at its end is entered.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct LocateZones(pub Vec<(String, bool)>);

/// The zone that a path leads to.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Destination {
    pub zone: String,
    /// The inodes of the mount points on the way, outermost first.
    route: Vec<u64>,
    epoch: u64,
    /// How many mount points at the end of the route are those of subzones.
    #[serde(default)]
    subzones: usize,
    /// The path in the zone.
    #[serde(default)]
    pub path: String,
}

impl Destination {
    /// Returns the route up to the last border, which is the same for all zones of one tree.
    pub(crate) fn tree(&self) -> &[u64] {
        &self.route[..self.route.len() - self.subzones]
    }
}

/// The steps of a transaction that are in one zone.
#[derive(Clone, Serialize, Deserialize)]
pub struct BatchPart {
    zone: String,
    pub(crate) batch: Proto<Batch>,
    /// For each step, the half of a move between zones that it is.
    pub transfers: Vec<Option<Transfer>>,
    /// For each such half, what it records and carries.
    #[serde(default)]
    pub moves: Vec<Option<Move>>,
    /// What the zone does with the steps.
    pub phase: Phase,
}

impl BatchPart {
    /// Returns the steps as a batch.
    #[must_use]
    pub const fn batch(&self) -> &Batch {
        &self.batch.0
    }
}

/// The calls that end a transaction. All can be repeated.
#[derive(Serialize, Deserialize)]
pub(crate) enum TransactionCall {
    /// Applies or aborts a prepared part, and returns its revision.
    Finish { id: String, commits: bool },
    /// Ends the zone's part durably, if it has one that this zone decides.
    Resolve { decider: String },
    /// Returns whether the transaction has committed, and otherwise aborts it.
    Outcome { id: String, participant: String },
    /// Takes the zone through a step of a cut between transactions.
    Cut { id: String, step: CutStep },
    /// Concerns the state that the zone holds for a backup.
    Backup { cut: String, step: BackupStep },
}

impl Operation for LocateZones {
    type Answer = Vec<Destination>;
    const ROW: Row = Row::new("locate_zones", Verb::Get, "", "", "internal");
    nexus_api::policy! { Operation: Zone; Crosses by paths_to_locate }
}

nexus_api::outward! { Destination {} }

fn paths_to_locate(request: &mut LocateZones) -> Parts<'_> {
    Parts {
        paths: request.0.iter_mut().map(|it| (&mut it.0, it.1)).collect(),
        ..Parts::default()
    }
}

impl Operation for BatchPart {
    type Answer = Option<BatchChanged>;
    const ROW: Row = Row {
        right: Right::Change,
        ..Row::new("batch", Verb::Post, "", "", "internal")
    };
    nexus_api::policy! { Operation: Zone, retry_with_key; Crosses by paths_of_part; copied by |_| None }
}

fn paths_of_part(part: &mut BatchPart) -> Parts<'_> {
    let steps = part.batch.0.steps.iter_mut().zip(&part.transfers);
    steps.fold(Parts::default(), |parts, (step, transfer)| {
        let mut parts = parts.step(step);
        if let (Some(_), Some((_, enters))) = (transfer, parts.paths.last_mut()) {
            *enters = false;
        }
        parts
    })
}

impl Request for LocateZones {}
impl Request for BatchPart {}

/// Returns whether a request needs the router even in a zone without mounts.
pub(crate) fn is_from_coordinator(request: &AnyRequest) -> bool {
    request.get::<LocateZones>().is_some() || request.get::<BatchPart>().is_some()
}

/// Returns whether a request has no effect until a decision follows.
pub(crate) fn is_preparation(request: &AnyRequest) -> bool {
    request
        .get::<BatchPart>()
        .is_some_and(|it| matches!(it.phase, Phase::Prepare { .. }))
}

/// Each step returns whether it has paused the zone.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum CutStep {
    HoldBack,
    /// Pauses a zone that has had no commit since `HoldBack`.
    PauseIfIdle,
    Pause,
    Resume,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum BackupStep {
    /// Returns the zone's revision, unless it holds a prepared part.
    Revision,
    /// Does whatever is slow before any zone pauses.
    Prepare,
    /// Holds the state of the paused zone.
    Capture,
    Renew,
    Release,
}
