//! Tests that the diff algorithm produces correct and minimal changes.

use super::{EXACT_CHANGES_MAX, FILTER_FROM, Replacement, diff_tokens, equal_pairs};

/// Returns the length of the longest common subsequence, computed by dynamic programming.
fn longest_common(old: &[&str], new: &[&str]) -> usize {
    let mut row = vec![0; new.len() + 1];
    for token in old {
        let above = row.clone();
        for (at, other) in new.iter().enumerate() {
            row[at + 1] = match token == other {
                true => above[at] + 1,
                false => above[at + 1].max(row[at]),
            };
        }
    }
    row[new.len()]
}

#[test]
fn the_changes_turn_old_into_new_and_are_the_fewest() {
    let mut seed = 1_usize;
    let mut tokens = |count: usize, of: [&'static str; 5]| -> Vec<&str> {
        let next = |_| {
            seed = seed * 48_271 % 2_147_483_647;
            of[seed % of.len()]
        };
        (0..count).map(next).collect()
    };
    let short = (0..400).map(|case| (case % 10, case / 10 % 10));
    for (old, new) in short.chain([(FILTER_FROM, 0), (FILTER_FROM / 2, FILTER_FROM)]) {
        let old = tokens(old, ["a", "\n", "", "a\n", "old"]);
        let new = tokens(new, ["a", "\n", "", "a\n", "new"]);
        let changes = diff_tokens(&old, &new);
        let mut patched = old.clone();
        for Replacement { old, new: added } in changes.iter().rev().cloned() {
            patched.splice(old, new[added].iter().copied());
        }
        assert_eq!(patched, new, "from {old:?}");
        let equal: Vec<_> = equal_pairs(&changes, old.len()).collect();
        assert!(equal.iter().all(|(from, to)| old[*from] == new[*to]));
        assert_eq!(equal.len(), longest_common(&old, &new));
    }
}

#[test]
fn sequences_that_differ_too_much_are_compared_in_parts() {
    let old = ["a", "a", "a", "b"].repeat(EXACT_CHANGES_MAX / 2);
    let new = ["b", "b", "b", "a"].repeat(EXACT_CHANGES_MAX / 2 + 7);
    let changes = diff_tokens(&old, &new);
    let mut patched = old.clone();
    for change in changes.iter().rev().cloned() {
        patched.splice(change.old, new[change.new].iter().copied());
    }
    assert_eq!(patched, new);
    assert!(equal_pairs(&changes, old.len()).count() > old.len() / 3);
}
