//! Checks a recorded history of operations against the cluster's consistency guarantees.

mod counter;
mod linear;
mod revisions;

use std::collections::BTreeMap;
use std::fmt;

use crate::history::{COUNTER, History, Operation};

/// The maximum number of states that the linearizability search visits for one register.
const STATES_MAX: usize = 500_000;

/// The ways in which a guarantee can be violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rule {
    /// Two changes have the same revision.
    RevisionReused,
    /// A change's revision is not higher than every revision that was known before the change
    /// began.
    OutOfOrder,
    /// A read returned an older version than one that was acknowledged or seen before the read
    /// began.
    StaleRead,
    /// A version that was acknowledged or seen is missing at the end.
    LostWrite,
    RefusedButVisible,
    /// A file contains a value that no client had written to it by then.
    Phantom,
    AppliedTwice,
    /// A compare-and-swap replaced a value other than the expected one.
    ConditionIgnored,
    NotLinearizable,
    /// A version of the counter is not exactly one higher than the previous version.
    LostUpdate,
    /// The counter was written under a lease after a later lease had been granted.
    FenceIgnored,
    /// A node exited unexpectedly, or the cluster did not recover.
    Liveness,
    /// `nexus doctor` missed a lasting fault, or reported one that was healed.
    Diagnosis,
}

pub(crate) struct Violation {
    pub(crate) rule: Rule,
    evidence: String,
}

impl Violation {
    pub(crate) fn new(rule: Rule, evidence: impl Into<String>) -> Self {
        let evidence = evidence.into();
        Self { rule, evidence }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:?}: {}", self.rule, self.evidence)
    }
}

#[derive(Default)]
pub(crate) struct Verdict {
    pub(crate) violations: Vec<Violation>,
    /// Registers for which the search has found an order.
    pub(crate) linearizable: usize,
    /// Those that it has given up on.
    pub(crate) undecided: usize,
}

impl Verdict {
    /// Adds the verdict on one zone.
    pub(crate) fn add(&mut self, zone: &str, verdict: Self) {
        self.linearizable += verdict.linearizable;
        self.undecided += verdict.undecided;
        for Violation { rule, evidence } in verdict.violations {
            let evidence = format!("in zone {zone}, {evidence}");
            self.violations.push(Violation { rule, evidence });
        }
    }
}

/// Checks the history of one zone.
pub(crate) fn all(history: &History) -> Verdict {
    let mut verdict = Verdict::default();
    verdict.violations.extend(revisions::check(history));
    verdict.violations.extend(counter::check(history));
    let mut registers: BTreeMap<u64, Vec<Operation>> = BTreeMap::new();
    for operation in history.operations.iter().filter(|one| one.key != COUNTER) {
        registers.entry(operation.key).or_default().push(*operation);
    }
    for operations in registers.into_values() {
        match linear::search(operations, STATES_MAX) {
            linear::Found::Order => verdict.linearizable += 1,
            linear::Found::TooMany => verdict.undecided += 1,
            linear::Found::Stuck(at) => {
                let evidence = format!("no order gets past {at:?}");
                let violation = Violation::new(Rule::NotLinearizable, evidence);
                verdict.violations.push(violation);
            }
        }
    }
    verdict
}

#[cfg(test)]
mod tests;
