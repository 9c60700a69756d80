use nexus_kernel::ScanDirection;
use nexus_testkit::metastore::support::range;

use super::Ranges;
use crate::memtable::Memtable;

#[test]
fn a_key_is_in_the_set_when_it_is_in_one_of_its_ranges() {
    let mut ranges = Ranges::default();
    for (start, end) in [("c", "e"), ("g", "i"), ("a", "b"), ("d", "d"), ("x", "w")] {
        ranges.insert(&range(start, end));
    }
    let inside = |key: &str| ranges.contains(key.as_bytes());
    assert!(["a", "az", "c", "dzz", "g", "h"].into_iter().all(inside));
    assert!(
        !["", "b", "bz", "e", "f", "i", "w", "x"]
            .into_iter()
            .any(inside)
    );
}

#[test]
fn ranges_that_overlap_or_touch_become_one() {
    let mut ranges = Ranges::default();
    for (start, end) in [("a", "c"), ("e", "g"), ("i", "k"), ("m", "n")] {
        ranges.insert(&range(start, end));
    }
    ranges.insert(&range("c", "j"));
    let joined: Vec<_> = ranges.iter().collect();
    assert_eq!(joined, [range("a", "k"), range("m", "n")]);
    ranges.insert(&range("b", "d"));
    assert_eq!(ranges.iter().collect::<Vec<_>>(), joined);
}

/// Otherwise every scan would become slower with each range deletion, until the next checkpoint.
#[test]
fn a_scan_copies_only_the_deleted_ranges_that_it_overlaps() {
    let deleted = [range("b", "d"), range("f", "h"), range("j", "l")];
    let mut memtable = Memtable::default();
    for keys in &deleted {
        memtable.remove_range(keys);
    }
    for (start, end, expected) in [
        ("a", "b", 0..0),
        ("d", "j", 1..2),
        ("g", "ga", 1..2),
        ("c", "k", 0..3),
        ("l", "z", 0..0),
    ] {
        let part = memtable.part(&range(start, end), ScanDirection::Forward, 1);
        let copied: Vec<_> = part.removed().iter().collect();
        assert_eq!(copied, deleted[expected], "{start}..{end}");
    }
}
