//! Disaster recovery: turns a stopped member into a cluster of one after a majority of its cluster
//! is permanently lost.

use nexus_kernel::{Error, Result};
use raft::eraftpb::EntryType;

use crate::async_rows;
use crate::disk::{Disk, ROOT};
use crate::error::removed;
use crate::log::{Log, Write};
use crate::state::State;
use crate::wire::{Failovers, Member, Membership, shown};

/// The number of revisions that a recovery skips. Changes that only the lost members had may have
/// been given revisions, which clients may hold as fencing tokens or cursors. Skipping ensures that
/// those revisions are never reused.
pub const REVISIONS_LEFT_OUT: u64 = 1_000_000_000;

/// A recovery plan, which states what would be kept and what would be lost.
pub struct Recovery {
    /// The zones that this member has, with the root zone first.
    pub zones: Vec<RecoveredZone>,
    /// The ids of the zones for which this member has no data.
    pub lost: Vec<String>,
    /// The ids and addresses of the members that the recovery removes.
    pub removed: Vec<(String, String)>,
}

/// The part of a zone's Raft log that the recovering member has.
pub struct RecoveredZone {
    /// The zone's id, or [`ROOT`].
    pub id: String,
    /// The index of the last entry that this member has recorded as committed.
    pub committed: u64,
    /// The index of the last entry in this member's log. Entries up to it are kept, whether or not
    /// they were acknowledged. Later entries that only other members had are lost.
    pub last: u64,
}

#[nexus_macros::compile_once]
impl Recovery {
    /// Works out what a recovery would keep and lose, without changing anything.
    ///
    /// # Errors
    ///
    /// `Conflict` if this member is a witness, is quarantined or has never caught up, and any error
    /// from the stores.
    pub async fn plan(disk: &dyn Disk) -> Result<Self> {
        let (_, head, _) = Log::open(disk.log(), ROOT).await?;
        let obstacles = [
            (head.is_witness, "is a witness and stores no files"),
            (
                head.is_quarantined,
                "is quarantined because its metastore differs from the other members'",
            ),
            (
                head.compacted_index == 0,
                "has not yet received the cluster's data",
            ),
        ];
        if let Some((_, why)) = obstacles.iter().find(|(holds, _)| *holds) {
            return Err(Error::conflict(format!(
                "this node {why}; run the recovery on another member"
            )));
        }
        let others = Log::others(&*disk.log()).await?.into_iter();
        let others = others
            .filter(|(_, head)| head.compacted_index > 0)
            .map(|(id, _)| id);
        let mut zones = Vec::new();
        for id in [ROOT.to_owned()].into_iter().chain(others) {
            let (_, head, entries) = Log::open(disk.log(), &id).await?;
            let (committed, last) = (head.commit, head.compacted_index + entries.len() as u64);
            zones.push(RecoveredZone {
                id,
                committed,
                last,
            });
        }
        let rows = disk.open(ROOT).await?.open_state(head.generation).await?;
        let mut lost = disk.listed_zones(&*rows).await?;
        lost.retain(|listed| !zones.iter().any(|zone| zone.id == *listed));
        let removed = head
            .members()
            .members
            .iter()
            .filter(|member| member.id != head.id);
        let removed = removed
            .map(|member| (shown(member.id), member.address.clone()))
            .collect();
        Ok(Self {
            zones,
            lost,
            removed,
        })
    }

    /// Carries out the recovery. The root zone is recovered last. Until then the member has no
    /// quorum, so an interrupted recovery can be repeated.
    ///
    /// # Errors
    ///
    /// Any error from the stores.
    pub async fn apply(self, disk: &dyn Disk) -> Result<()> {
        let root = Log::head(&*disk.log(), ROOT).await?;
        let own = root
            .members()
            .get(root.id)
            .ok_or_else(|| removed(root.id))?;
        for zone in self.zones.iter().rev() {
            force_single_member(disk, &zone.id, |membership| {
                let ids = membership.members.iter().map(|member| member.id);
                membership.removed.extend(ids.filter(|id| *id != own.id));
                membership.members = vec![Member {
                    votes: true,
                    is_leaving: false,
                    is_spare: false,
                    ..own.clone()
                }];
            })
            .await?;
            disk.close(&zone.id).await?;
        }
        Ok(())
    }
}

/// Records where the surviving revisions end, if the recovery interrupts an async period.
async fn note_failover(state: &mut State) -> Result<()> {
    let rows = state.rows();
    let mut failovers = Failovers::read(&*rows).await?;
    if let Some(period) = async_rows::period(&*rows).await?
        && !failovers.has(&period)
    {
        failovers.add(period, state.revision(), REVISIONS_LEFT_OUT, 0);
        let entry = async_rows::entry(failovers.ops());
        state.apply(state.index(), Some(entry.into())).await?;
    }
    Ok(())
}

/// Commits the whole log of a stopped replica and skips revisions. `isolate` must make this member
/// the only one in the membership.
pub(crate) async fn force_single_member(
    disk: &dyn Disk,
    zone: &str,
    isolate: impl FnOnce(&mut Membership),
) -> Result<()> {
    let (mut log, mut head, entries) = Log::open(disk.log(), zone).await?;
    let mut state = State::open(disk.open(zone).await?, &head).await?;
    for entry in entries {
        (head.compacted_index, head.compacted_term) = (entry.index, entry.term);
        let is_command = entry.get_entry_type() == EntryType::EntryNormal && !entry.data.is_empty();
        if entry.index > state.index() {
            state
                .apply(entry.index, is_command.then_some(entry.data))
                .await?;
        }
    }
    Box::pin(note_failover(&mut state)).await?;
    head.revision = state.skip_revisions(REVISIONS_LEFT_OUT).await?;
    head.generation += 1;
    head.commit = head.compacted_index;
    (head.began_empty, head.erased_at) = (false, 0);
    let membership = head.membership.get_or_insert_default();
    isolate(membership);
    membership.index = head.commit;
    let (clears, entries) = (true, Vec::new());
    log.write(vec![Write {
        head,
        clears,
        entries,
    }])
    .await
}
