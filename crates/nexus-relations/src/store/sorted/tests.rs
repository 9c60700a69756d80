//! Tests `Sorted` against a `BTreeSet`.

use super::*;

/// The set behaves like a `BTreeSet` as it grows beyond one chunk and shrinks again.
#[test]
fn it_is_a_sorted_set_at_every_size() {
    for count in [1, 2, CHUNK_MAX as u64 + 1, 1_000] {
        // Insert the keys in ascending, descending and scattered order.
        for step in [1, 1_008, 7_919] {
            let keys = Vec::from_iter((0..count).map(|at| at * step % 1_009));
            fill_and_empty(&keys, 0);
            fill_and_empty(&keys, keys.len() * 2 / 3);
        }
    }
}

fn fill_and_empty(keys: &[u64], at_once: usize) {
    let mut sorted = Sorted::of(keys[..at_once].to_vec());
    let mut model = std::collections::BTreeSet::from_iter(keys.iter().copied());
    for &key in &keys[at_once..] {
        sorted.insert(key);
    }
    assert!(sorted.range(0, u64::MAX).eq(&model));
    for &key in keys {
        assert!(sorted.remove(2_000).is_none());
        let range = key..=key + 50;
        assert!(
            sorted
                .range(*range.start(), *range.end())
                .eq(model.range(range))
        );
        assert_eq!(sorted.get(key).is_some(), model.contains(&key));
        assert_eq!(sorted.remove(key).is_some(), model.remove(&key));
        assert!(sorted.get(key).is_none() && sorted.remove(key).is_none());
    }
    assert_eq!(sorted.range(0, u64::MAX).count(), 0);
}
