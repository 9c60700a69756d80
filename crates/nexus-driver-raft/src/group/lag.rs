//! Translates the log positions of a zone's members into revisions and times.

use std::time::Duration;

use nexus_kernel::Result;
use tokio::time::Instant;

use super::Group;
use crate::error::not_leading;
use crate::wire::Member;

/// Beyond this many samples every other one is dropped, which can only overstate a member's lag.
const SAMPLES_MAX: usize = 1024;

/// A revision, with the entry and the time at which this member was seen to have it.
pub(super) struct Sample {
    index: u64,
    revision: u64,
    at: Instant,
}

/// One copy of a zone, as the leader sees it.
#[derive(Clone, Debug)]
pub struct CopyLag {
    /// The id of the member.
    pub id: u64,
    /// The address of the member.
    pub address: String,
    /// Whether the member is the leader.
    pub is_leader: bool,
    /// Whether it is a witness.
    pub is_witness: bool,
    /// Whether it counts towards a quorum.
    pub votes: bool,
    /// Whether the leader has heard from it recently.
    pub answers: bool,
    /// The revision up to which it has stored all changes, if that is known.
    pub revision: Option<u64>,
    /// The number of revisions that it lacks, and the age of the oldest of them.
    pub behind: Option<(u64, Duration)>,
}

impl Group {
    /// Samples the applied revision, and forgets the samples that every member has passed.
    pub(super) fn sample_revision(&mut self) {
        let (index, revision) = (self.applied, self.revision);
        if self
            .revisions
            .back()
            .is_some_and(|it| it.revision == revision)
        {
            return;
        }
        self.revisions.push_back(Sample {
            index,
            revision,
            at: Instant::now(),
        });
        let led = self
            .raw
            .raft
            .prs()
            .iter()
            .take_while(|_| self.leading.is_some());
        let slowest = led.map(|(_, it)| it.matched).min().unwrap_or(index);
        while self.revisions.get(1).is_some_and(|it| it.index <= slowest) {
            self.revisions.pop_front();
        }
        if self.revisions.len() > SAMPLES_MAX {
            let mut place = 0_usize;
            self.revisions.retain(|it| {
                place += 1;
                place == 1 || place.is_multiple_of(2) || it.index == index
            });
        }
    }

    pub(crate) fn lags(&mut self, term: u64) -> Result<Vec<CopyLag>> {
        self.leading_in(term).ok_or_else(not_leading)?;
        let describe = |member: &Member| {
            let stored = self
                .revisions
                .partition_point(|it| it.index <= self.matched(member.id));
            let revision = stored.checked_sub(1).map(|at| self.revisions[at].revision);
            let age = self
                .revisions
                .get(stored)
                .map_or(Duration::ZERO, |it| it.at.elapsed());
            CopyLag {
                id: member.id,
                address: member.address.clone(),
                is_leader: member.id == self.id(),
                is_witness: member.is_witness,
                votes: member.votes,
                answers: self.answers(member.id),
                revision,
                behind: revision.map(|it| (self.revision.saturating_sub(it), age)),
            }
        };
        Ok(self.members().members.iter().map(describe).collect())
    }
}
