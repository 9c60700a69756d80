use std::collections::BTreeSet;
use std::ops::Range;

use super::Rule::*;
use super::*;
use crate::history::Outcome::{Committed, Mismatch, Refused, Unknown};
use crate::history::{Call, Outcome, Value, Version};

fn value(id: u64) -> Value {
    Value { id, count: 0 }
}

fn version((revision, id): (u64, u64)) -> Version {
    let value = value(id);
    Version { revision, value }
}

fn on(key: u64, time: Range<u64>, call: Call, outcome: Outcome) -> Operation {
    Operation {
        key,
        call,
        outcome,
        begin: time.start,
        end: time.end,
    }
}

fn write(time: Range<u64>, id: u64, outcome: Outcome) -> Operation {
    on(1, time, Call::Write(value(id)), outcome)
}

fn swap(time: Range<u64>, expected: u64, id: u64, outcome: Outcome) -> Operation {
    let (expected, value) = (Some(value(expected)), value(id));
    on(1, time, Call::Swap { expected, value }, outcome)
}

/// Returns a read operation. `seen` is the revision and the value ID that it returned.
fn read(time: Range<u64>, seen: Option<(u64, u64)>) -> Operation {
    on(1, time, Call::Read, Outcome::Saw(seen.map(version)))
}

fn rules(history: &History) -> Vec<Rule> {
    let verdict = all(history);
    assert_eq!(verdict.undecided, 0);
    let rules: BTreeSet<Rule> = verdict.violations.iter().map(|one| one.rule).collect();
    rules.into_iter().collect()
}

/// The rules that are broken, if register 1 has these revisions and ids in the end.
fn broken(operations: &[Operation], stored: &[(u64, u64)]) -> Vec<Rule> {
    rules(&History {
        operations: operations.to_vec(),
        stored: [(1, stored.iter().copied().map(version).collect())].into(),
    })
}

#[test]
fn operations_that_overlap_may_happen_in_any_order() {
    let operations = [
        write(0..10, 1, Committed(6)),
        write(1..9, 2, Committed(5)),
        read(2..3, None),
        read(4..12, Some((5, 2))),
        swap(11..14, 2, 3, Mismatch),
        swap(11..14, 1, 4, Committed(7)),
        write(12..13, 5, Refused),
        read(15..16, Some((7, 4))),
    ];
    assert_eq!(broken(&operations, &[(5, 2), (6, 1), (7, 4)]), []);
}

#[test]
fn a_write_of_unknown_outcome_may_happen_late_or_never() {
    let operations = [
        write(0..1, 1, Unknown),
        write(0..1, 2, Unknown),
        write(2..3, 3, Committed(5)),
        read(4..5, Some((5, 3))),
        read(6..7, Some((6, 1))),
    ];
    assert_eq!(broken(&operations, &[(5, 3), (6, 1)]), []);
}

#[test]
fn a_mismatch_needs_another_write_even_if_nobody_saw_it() {
    let mut operations = vec![write(2..3, 1, Committed(5)), swap(4..5, 1, 2, Mismatch)];
    assert_eq!(broken(&operations, &[(5, 1)]), [NotLinearizable]);
    operations.push(write(0..1, 3, Unknown));
    assert_eq!(broken(&operations, &[(5, 1), (6, 3)]), []);
}

#[test]
fn a_read_from_before_what_was_acknowledged_or_seen_is_found() {
    let first = write(0..1, 1, Committed(5));
    let acknowledged = vec![write(2..3, 2, Committed(6))];
    let seen = vec![write(2..3, 2, Unknown), read(4..5, Some((6, 2)))];
    for newer in [acknowledged, seen] {
        for old in [None, Some((5, 1))] {
            let operations = [&[first, read(6..7, old)], &newer[..]].concat();
            let found = broken(&operations, &[(5, 1), (6, 2)]);
            assert_eq!(found, [StaleRead, NotLinearizable]);
        }
    }
}

#[test]
fn a_read_is_also_stale_by_the_revision_of_another_key() {
    let other = on(2, 2..3, Call::Write(value(2)), Committed(6));
    let operations = [write(0..1, 1, Unknown), other, read(4..5, None)];
    assert_eq!(broken(&operations, &[(5, 1)]), [StaleRead]);
}

#[test]
fn a_lost_write_is_found_although_it_was_overwritten() {
    let operations = [write(0..1, 1, Committed(5)), write(2..3, 2, Committed(6))];
    assert_eq!(broken(&operations, &[(6, 2)]), [LostWrite]);
}

#[test]
fn revisions_are_unique_and_in_the_order_of_time() {
    let first = write(0..2, 1, Committed(5));
    let lock = |time, token| on(COUNTER, time, Call::Lock, Committed(token));
    let other = |time, revision| on(2, time, Call::Write(value(2)), Committed(revision));
    assert_eq!(
        broken(&[first, other(1..3, 5)], &[(5, 1)]),
        [RevisionReused]
    );
    assert_eq!(broken(&[first, lock(1..3, 5)], &[(5, 1)]), [RevisionReused]);
    assert_eq!(broken(&[first, other(3..4, 4)], &[(5, 1)]), [OutOfOrder]);
    assert_eq!(broken(&[first, lock(3..4, 4)], &[(5, 1)]), [OutOfOrder]);
}

#[test]
fn what_was_refused_never_written_or_written_once_is_not_stored_more_often() {
    let once = |outcome| [write(0..1, 1, outcome)];
    assert_eq!(broken(&once(Refused), &[(5, 1)]), [RefusedButVisible]);
    assert_eq!(broken(&once(Unknown), &[(5, 2)]), [Phantom]);
    assert_eq!(broken(&once(Unknown), &[(5, 1), (6, 1)]), [AppliedTwice]);
}

#[test]
fn a_read_of_what_is_written_later_is_found() {
    let operations = [read(0..1, Some((5, 1))), write(2..3, 1, Unknown)];
    let found = broken(&operations, &[(5, 1)]);
    assert_eq!(found, [OutOfOrder, Phantom, NotLinearizable]);
}

#[test]
fn two_swaps_of_one_value_do_not_both_succeed() {
    let operations = [
        write(0..1, 1, Committed(5)),
        swap(2..4, 1, 2, Committed(6)),
        swap(2..4, 1, 3, Committed(7)),
    ];
    let found = broken(&operations, &[(5, 1), (6, 2), (7, 3)]);
    assert_eq!(found, [ConditionIgnored, NotLinearizable]);
}

#[test]
fn the_search_is_bounded_and_unknown_writes_do_not_exhaust_it() {
    let with = |outcome| {
        let writes = (0..40).map(|id| write(0..1, id, outcome));
        let operations = writes.chain([read(2..3, Some((5, 99)))]).collect();
        linear::search(operations, 1000)
    };
    assert!(matches!(with(Committed(5)), linear::Found::TooMany));
    assert!(matches!(with(Unknown), linear::Found::Stuck(at) if at.begin == 2));
}

#[test]
fn a_holder_that_writes_after_its_lease_has_ended_loses_an_update() {
    let (slow, quick) = (Value { id: 1, count: 1 }, Value { id: 2, count: 1 });
    let add = |time, token, value, outcome| on(COUNTER, time, Call::Add { token, value }, outcome);
    let with = |late| {
        let operations = vec![
            on(COUNTER, 0..1, Call::Lock, Committed(5)),
            on(COUNTER, 2..3, Call::Lock, Committed(6)),
            add(4..5, 6, quick, Committed(7)),
            add(6..7, 5, slow, late),
        ];
        let stored = operations.iter().filter_map(Operation::version).collect();
        let stored = [(COUNTER, stored)].into();
        rules(&History { operations, stored })
    };
    assert_eq!(with(Refused), []);
    assert_eq!(with(Committed(8)), [LostUpdate, FenceIgnored]);
}

#[test]
fn a_content_that_is_cut_short_is_no_value_that_was_written() {
    let content = value(16).content().into_bytes();
    assert!(content.len() > 8 << 10);
    assert_eq!(Value::of_content(&content), value(16));
    assert_ne!(Value::of_content(&content[..5000]), value(16));
}
