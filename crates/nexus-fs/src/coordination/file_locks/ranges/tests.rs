use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::{Held, Ranges};

const HOLDERS: usize = 3;
const BYTES: usize = 12;
const OPERATIONS: usize = 20_000;

/// The lock that each holder has on each byte: none, shared or exclusive.
type Bytes = [[Option<bool>; BYTES]; HOLDERS];

fn lock(holder: usize, range: std::ops::Range<u64>, exclusive: bool) -> Held<usize> {
    Held {
        holder,
        range,
        exclusive,
        process: 1,
    }
}

fn as_bytes(ranges: &Ranges<usize>) -> Bytes {
    let mut bytes = Bytes::default();
    for held in &ranges.0 {
        for byte in held.range.clone() {
            let byte = &mut bytes[held.holder][byte as usize];
            assert_eq!(byte.replace(held.exclusive), None, "{ranges:?}");
        }
    }
    bytes
}

#[test]
fn they_are_as_if_each_byte_had_a_lock_of_its_own() {
    let mut random = StdRng::seed_from_u64(1);
    let (mut ranges, mut bytes) = (Ranges::default(), Bytes::default());
    for _ in 0..OPERATIONS {
        let holder = random.random_range(0..HOLDERS);
        let start = random.random_range(0..BYTES);
        let end = random.random_range(start + 1..=BYTES);
        let new = lock(holder, start as u64..end as u64, random.random());
        let clashes = |other: usize| {
            other != holder
                && bytes[other][start..end]
                    .iter()
                    .any(|held| held.is_some_and(|exclusive| exclusive || new.exclusive))
        };
        let clashes = (0..HOLDERS).any(clashes);
        assert_eq!(
            ranges.conflicting(&new).is_some(),
            clashes,
            "{ranges:?} {new:?}"
        );
        let own = &mut bytes[holder][start..end];
        let had = own.iter().any(Option::is_some);
        assert_eq!(ranges.held(holder, &new.range).is_some(), had);
        if random.random_range(0..3) == 0 {
            own.fill(None);
            assert_eq!(ranges.take(holder, &new.range), had);
        } else if !clashes {
            own.fill(Some(new.exclusive));
            assert_eq!(ranges.put(new), had);
        }
        assert_eq!(as_bytes(&ranges), bytes);
    }
    assert!(ranges.take_all(|_| true));
    assert!(ranges.is_empty());
}

#[test]
fn who_locks_byte_after_byte_has_one_lock() {
    let mut ranges = Ranges::default();
    for byte in [0, 2, 4, 3, 1] {
        ranges.put(lock(0, byte..byte + 1, true));
    }
    assert_eq!(ranges.0, [lock(0, 0..5, true)]);
}
