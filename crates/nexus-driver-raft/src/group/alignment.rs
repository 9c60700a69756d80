//! Coordinates membership changes between the root zone and the other zones. The root zone changes
//! its voters only when the other zones are ready: a member becomes a voter in the root zone last,
//! and stops being one there first. A leaving member is removed, and stops, when no zone needs its
//! vote. None of this applies once the cluster is placed.

use nexus_kernel::Result;

use super::Group;
use crate::wire::Membership;

/// The membership that every zone must reach.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct TargetMembership {
    pub(super) voters: Vec<u64>,
    pub(super) removed: Vec<u64>,
    /// The voters that were reachable when the goal was set. The others are not waited for.
    pub(super) answering: Vec<u64>,
    /// Whether one of the voters is not yet a voter in the root zone.
    pub(crate) has_newcomer: bool,
}

/// The goals that one leader has set for the current membership.
#[derive(Default)]
pub(super) struct Alignment {
    /// Each goal with its outcome, once that is known.
    goals: Vec<(TargetMembership, Option<Result<()>>)>,
    pub(super) zones_behind: u64,
}

impl Group {
    /// Returns whether the voters of `next` vote in every zone, and no zone still has a leaving
    /// member. If that is not yet known, it records a goal for the alignment task.
    ///
    /// # Errors
    ///
    /// The error with which the goal failed. It is returned once, and the next call tries again.
    pub(super) fn are_zones_ready(&mut self, next: &Membership) -> Result<bool> {
        if self.members().is_placed() {
            return Ok(true);
        }
        let goal = TargetMembership {
            voters: next.voters().collect(),
            removed: self.members().outgoing(),
            has_newcomer: next.voters().count() > self.members().voters().count(),
            answering: next.voters().filter(|id| self.answers(*id)).collect(),
        };
        let Some(leading) = self.leading.as_mut().filter(|_| self.out.root.is_none()) else {
            return Ok(true);
        };
        let goals = &mut leading.alignment.goals;
        goals.retain(|(other, _)| other.removed == goal.removed);
        let Some(at) = goals
            .iter()
            .position(|(other, _)| other.voters == goal.voters)
        else {
            goals.push((goal, None));
            return Ok(false);
        };
        match goals[at].1 {
            None => Ok(false),
            Some(_) => goals.remove(at).1.transpose().map(|_| true),
        }
    }

    pub(crate) fn next_goal(&self) -> Option<TargetMembership> {
        let mut goals = self.leading.as_ref()?.alignment.goals.iter();
        goals
            .find(|(_, outcome)| outcome.is_none())
            .map(|(goal, _)| goal.clone())
    }

    pub(crate) fn note_zones_behind(&mut self, zones: usize) {
        if let Some(leading) = &mut self.leading {
            leading.alignment.zones_behind = zones as u64;
        }
    }

    pub(crate) fn note_outcome(&mut self, term: u64, goal: &TargetMembership, outcome: Result<()>) {
        self.note_zones_behind(0);
        let mut goals = self
            .leading_in(term)
            .into_iter()
            .flat_map(|leading| &mut leading.alignment.goals);
        if let Some((_, noted)) = goals.find(|(other, _)| other == goal) {
            *noted = Some(outcome);
        }
    }
}
