//! Tests how long the etags of erased contents are remembered.

use nexus_fs::HashAlgorithm;

use super::*;

#[test]
fn erased_contents_are_remembered_for_a_day_and_do_not_pile_up() {
    let etag = |hour: u64| Etag::of(HashAlgorithm::Blake3, &hour.to_be_bytes());
    let (mut forgotten, start) = (Forgotten::default(), Instant::now());
    for hour in 0..1_000 {
        forgotten.add(&[etag(hour)], start + Duration::from_hours(hour));
        assert!(forgotten.0.contains_key(&etag(hour.saturating_sub(23))));
    }
    assert!(forgotten.0.len() < 250, "{}", forgotten.0.len());
}
