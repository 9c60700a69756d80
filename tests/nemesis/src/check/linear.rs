//! A linearizability checker. It searches for an order of one register's operations that explains
//! every response (Wing and Gong's algorithm, with Lowe's memoisation of states). It ignores
//! revisions, so it is independent of the revision-based check.

use std::collections::HashSet;

use crate::history::{Call, Operation, Outcome, Value};

pub(super) enum Found {
    Order,
    /// No valid order exists. This is the furthest operation that any attempt reached.
    Stuck(Operation),
    TooMany,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    /// One bit per operation, set if the operation has been placed in the order.
    placed: Vec<u64>,
    value: Option<Value>,
}

pub(super) fn search(mut operations: Vec<Operation>, states_max: usize) -> Found {
    operations.retain(|one| match one.outcome {
        Outcome::Refused => false,
        Outcome::Unknown => one.call != Call::Read,
        _ => true,
    });
    operations.sort_by_key(|one| one.begin);
    let named: HashSet<Value> = operations.iter().filter_map(named).collect();
    let mut stack = vec![State {
        placed: vec![0; operations.len().div_ceil(64)],
        value: None,
    }];
    let (mut seen, mut furthest) = (HashSet::new(), None::<Operation>);
    while let Some(state) = stack.pop() {
        let is_left = |(at, _): &(usize, &Operation)| state.placed[at / 64] >> (at % 64) & 1 == 0;
        let left = operations.iter().enumerate().filter(is_left);
        // An operation with an unknown outcome has no end time, and does not have to be placed.
        let due = left.clone().map(|(_, one)| one);
        let due = due.filter(|one| one.outcome != Outcome::Unknown);
        let Some(due) = due.min_by_key(|one| one.end) else {
            return Found::Order;
        };
        furthest = furthest.filter(|it| it.end > due.end).or(Some(*due));
        let next: Vec<_> = left.take_while(|(_, one)| one.begin <= due.end).collect();
        let is_blocked =
            |one: &Operation| one.outcome == Outcome::Mismatch && apply(one, state.value).is_none();
        let needs_a_change = next.iter().any(|(_, one)| is_blocked(one));
        for (at, operation) in next.into_iter().rev() {
            // A write that nobody has heard of explains a mismatch or nothing. To try it everywhere
            // would double the states for each.
            let is_named = operation
                .call
                .written()
                .is_some_and(|it| named.contains(&it));
            if operation.outcome == Outcome::Unknown && !is_named && !needs_a_change {
                continue;
            }
            if let Some(value) = apply(operation, state.value) {
                let mut placed = state.placed.clone();
                placed[at / 64] |= 1 << (at % 64);
                let state = State { placed, value };
                if seen.insert(state.clone()) {
                    stack.push(state);
                }
            }
        }
        if seen.len() > states_max {
            return Found::TooMany;
        }
    }
    Found::Stuck(furthest.expect("the first state had an operation that was due"))
}

/// The value that an operation saw or expected.
fn named(operation: &Operation) -> Option<Value> {
    match (operation.call, operation.outcome) {
        (Call::Swap { expected, .. }, _) => expected,
        (_, Outcome::Saw(version)) => version.map(|version| version.value),
        _ => None,
    }
}

/// What the register holds after an operation, if that can have its outcome now.
fn apply(operation: &Operation, now: Option<Value>) -> Option<Option<Value>> {
    match (operation.call, operation.outcome) {
        (_, Outcome::Saw(seen)) => (seen.map(|version| version.value) == now).then_some(now),
        (Call::Swap { expected, .. }, Outcome::Mismatch) => (expected != now).then_some(now),
        (Call::Swap { expected, value }, _) => (expected == now).then_some(Some(value)),
        (call, _) => Some(call.written()),
    }
}
