//! How a stopped node goes on alone when the majority of its cluster is lost for good.

use nexus_kernel::{Error, Result};
use raft::eraftpb::EntryType;

use crate::disk::{Disk, ROOT};
use crate::log::{Log, Write};
use crate::state::State;
use crate::wire::shown;

/// What only the lost nodes had may have been given revisions, as fences and cursors too. So many are left out, so that none of
/// those names anything else.
pub const REVISIONS_LEFT_OUT: u64 = 1_000_000_000;

/// What it would mean.
pub struct Recovery {
    /// The root zone first.
    pub zones: Vec<RecoveredZone>,
    /// The ids of the zones of which this node has nothing.
    pub lost: Vec<String>,
    /// The ids and addresses of the members that are removed.
    pub removed: Vec<(String, String)>,
}

/// What a node has of a zone.
pub struct RecoveredZone {
    /// [`ROOT`], or another.
    pub id: String,
    /// The entries up to this one were committed, as far as the node has stored that.
    pub committed: u64,
    /// It keeps those up to this one too, acknowledged or not. What only the others had after it is lost.
    pub last: u64,
}

#[nexus_macros::compile_once]
impl Recovery {
    /// Changes nothing.
    ///
    /// # Errors
    ///
    /// `Conflict` for a witness, a quarantined node and one that has never caught up, and whatever the stores answer.
    pub async fn plan(disk: &dyn Disk) -> Result<Self> {
        let (_, head, _) = Log::open(disk.log(), ROOT).await?;
        let obstacles = [
            (head.is_witness, "is a witness, which does not serve"),
            (head.is_quarantined, "is quarantined, as its rows differ"),
            (head.compacted_index == 0, "has nothing of the cluster yet"),
        ];
        if let Some((_, why)) = obstacles.iter().find(|(holds, _)| *holds) {
            return Err(Error::conflict(format!("this node {why}; recover another")));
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

    /// The root zone last: until then the node has no quorum, and this can be done again.
    ///
    /// # Errors
    ///
    /// Whatever the stores answer.
    pub async fn apply(self, disk: &dyn Disk) -> Result<()> {
        for zone in self.zones.iter().rev() {
            go_on_alone(disk, &zone.id).await?;
            disk.close(&zone.id).await?;
        }
        Ok(())
    }
}

async fn go_on_alone(disk: &dyn Disk, zone: &str) -> Result<()> {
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
    head.revision = state.leap(REVISIONS_LEFT_OUT).await?;
    head.generation += 1;
    head.commit = head.compacted_index;
    let (id, membership) = (head.id, head.membership.get_or_insert_default());
    let others = membership.members.extract_if(.., |member| member.id != id);
    membership.removed.extend(others.map(|member| member.id));
    membership
        .members
        .iter_mut()
        .for_each(|member| (member.votes, member.is_leaving) = (true, false));
    membership.index = head.commit;
    let (clears, entries) = (true, Vec::new());
    log.write(vec![Write {
        head,
        clears,
        entries,
    }])
    .await
}
