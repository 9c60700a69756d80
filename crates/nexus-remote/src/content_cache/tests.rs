use nexus_types::HashAlgorithm;

use super::*;

const SIZE: usize = 200_000;

fn content(seed: u8) -> Vec<u8> {
    (0..SIZE).map(|at| (at % 251) as u8 ^ seed).collect()
}

fn find(cache: &Arc<ContentCache>, seed: u8) -> Option<Use> {
    cache.find(Etag::of(HashAlgorithm::Blake3, &content(seed)), SIZE as u64)
}

/// Reads `bytes` from the node, out of order, for the content with this seed.
fn fill(cache: &Arc<ContentCache>, seed: u8, bytes: &[u8]) {
    let Some(Use::Fill(filling)) = find(cache, seed) else {
        panic!("{seed} cannot be added");
    };
    filling.add(70_000, &bytes[70_000..]);
    filling.add(0, &bytes[..80_000]);
}

fn cached(cache: &Arc<ContentCache>, seed: u8) -> Option<Cached> {
    match find(cache, seed)? {
        Use::Read(cached) => Some(cached),
        Use::Fill(_) => None,
    }
}

#[test]
fn only_the_content_that_an_etag_names_is_cached_and_damage_is_never_served() {
    let folder = tempfile::tempdir().unwrap();
    let cache = ContentCache::open(folder.path(), 1 << 20).unwrap();
    fill(&cache, 1, &content(2));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);

    fill(&cache, 1, &content(1));
    let found = cached(&cache, 1).unwrap();
    for (offset, length) in [
        (0, SIZE),
        (65_535, 2),
        (SIZE - 1, 9),
        (SIZE, 1),
        (SIZE + 5, 1),
    ] {
        let expected = &content(1)[offset.min(SIZE)..SIZE.min(offset + length)];
        assert_eq!(found.read(offset as u64, length).unwrap(), expected);
    }
    let path = fs::read_dir(folder.path())
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    let mut bytes = fs::read(&path).unwrap();
    bytes[150_000] ^= 1;
    fs::write(&path, bytes).unwrap();
    assert!(found.read(140_000, 1).is_none());
    assert!(cached(&cache, 1).is_none());
}

#[test]
fn the_cache_stays_within_its_size_and_removes_only_its_own_files() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("notes.txt"), content(0)).unwrap();
    let cache = ContentCache::open(folder.path(), 700_000).unwrap();
    for seed in 1..=6 {
        fill(&cache, seed, &content(seed));
        assert!(cache.shrink_to(u64::MAX).unwrap() <= 700_000);
        assert!(cached(&cache, seed).is_some());
    }
    let small = ContentCache::open(folder.path(), 1).unwrap();
    assert!(find(&small, 6).is_none());
    assert_eq!(
        fs::read(folder.path().join("notes.txt")).unwrap(),
        content(0)
    );
}
