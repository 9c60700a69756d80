//! A consistency check that uses revisions as an oracle. Revisions give the order of events, so no
//! search is needed, and operations on all keys can be checked against each other.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::{Rule, Violation};
use crate::history::{Call, History, Operation, Outcome, Value, Version};

pub(super) fn check(history: &History) -> Vec<Violation> {
    let oracle = Oracle::new(history);
    let mut found = oracle.reused();
    for operation in &history.operations {
        let broken = oracle.judge(operation);
        found.extend(broken.map(|rule| Violation::new(rule, format!("{operation:?}"))));
    }
    for (key, versions) in &oracle.versions {
        let (mut before, mut values) = (None, BTreeSet::new());
        for version in versions {
            let is_again = !values.insert(version.value);
            let broken = is_again.then_some(Rule::AppliedTwice);
            if let Some(rule) = broken.or_else(|| oracle.origin(*key, before, *version)) {
                let write = oracle.writes.get(&(*key, version.value));
                let evidence = format!("k{key} has {version:?} after {before:?}, by {write:?}");
                found.push(Violation::new(rule, evidence));
            }
            before = Some(version.value);
        }
    }
    found
}

struct Oracle<'h> {
    history: &'h History,
    /// For each key, every version that was acknowledged, seen or stored.
    versions: BTreeMap<u64, BTreeSet<Version>>,
    writes: HashMap<(u64, Value), &'h Operation>,
    /// Pairs of a time and the highest revision that any client knew from that time on.
    known: Vec<(u64, u64)>,
}

impl<'h> Oracle<'h> {
    fn new(history: &'h History) -> Self {
        let mut versions: BTreeMap<u64, BTreeSet<Version>> = BTreeMap::new();
        let (mut writes, mut known) = (HashMap::new(), Vec::new());
        for one in &history.operations {
            versions.entry(one.key).or_default().extend(one.version());
            writes.extend(one.call.written().map(|value| ((one.key, value), one)));
            known.extend(one.revision().map(|revision| (one.end, revision)));
        }
        for (key, stored) in &history.stored {
            versions.entry(*key).or_default().extend(stored);
        }
        known.sort_unstable();
        for at in 1..known.len() {
            known[at].1 = known[at].1.max(known[at - 1].1);
        }
        Self {
            history,
            versions,
            writes,
            known,
        }
    }

    fn known_before(&self, time: u64) -> u64 {
        let earlier = self.known.partition_point(|(end, _)| *end < time);
        self.known[..earlier].last().map_or(0, |(_, known)| *known)
    }

    fn reused(&self) -> Vec<Violation> {
        let versions = self.versions.values().flatten();
        let mut revisions: Vec<u64> = versions.map(|version| version.revision).collect();
        let locks = self.history.operations.iter();
        let locks = locks.filter(|one| one.call == Call::Lock);
        revisions.extend(locks.filter_map(Operation::revision));
        revisions.sort_unstable();
        let twice = revisions.windows(2).filter(|pair| pair[0] == pair[1]);
        let violation = |pair: &[u64]| Violation::new(Rule::RevisionReused, pair[0].to_string());
        twice.map(violation).collect()
    }

    /// What is wrong with the answer to an operation.
    fn judge(&self, operation: &Operation) -> Option<Rule> {
        let known = self.known_before(operation.begin);
        if let Some(version) = operation.version() {
            let stored = self.history.stored.get(&operation.key);
            if stored.is_some_and(|stored| stored.binary_search(&version).is_err()) {
                return Some(Rule::LostWrite);
            }
            let write = self.writes.get(&(operation.key, version.value));
            if write.is_some_and(|write| write.begin > operation.end) {
                return Some(Rule::Phantom);
            }
        }
        match (operation.call, operation.outcome) {
            // Writes are judged by their versions, which those of unknown outcome have too.
            (Call::Lock, Outcome::Committed(token)) => (token <= known).then_some(Rule::OutOfOrder),
            (_, Outcome::Saw(seen)) => {
                let versions = &self.versions[&operation.key];
                let next = match seen {
                    Some(seen) => versions.range(seen..).nth(1),
                    None => versions.first(),
                };
                let is_stale = next.is_some_and(|next| next.revision <= known);
                is_stale.then_some(Rule::StaleRead)
            }
            _ => None,
        }
    }

    /// What is wrong with how a version came to be.
    fn origin(&self, key: u64, before: Option<Value>, version: Version) -> Option<Rule> {
        let Some(write) = self.writes.get(&(key, version.value)) else {
            return Some(Rule::Phantom);
        };
        if matches!(write.outcome, Outcome::Refused | Outcome::Mismatch) {
            return Some(Rule::RefusedButVisible);
        }
        if version.revision <= self.known_before(write.begin) {
            return Some(Rule::OutOfOrder);
        }
        let is_ignored = matches!(write.call, Call::Swap { expected, .. } if expected != before);
        is_ignored.then_some(Rule::ConditionIgnored)
    }
}
