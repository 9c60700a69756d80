use redb::StorageBackend;

use super::{PAGE, SECTOR, SimulatedDisk};

const LENGTH: usize = 4 * SECTOR;

/// Returns a synced disk of `LENGTH` bytes that is filled with `byte`.
fn disk_of(byte: u8, seed: u64) -> SimulatedDisk {
    let disk = SimulatedDisk::new(seed);
    disk.set_len(LENGTH as u64).unwrap();
    disk.write(0, &[byte; LENGTH]).unwrap();
    disk.sync_data().unwrap();
    disk
}

fn content(disk: &SimulatedDisk) -> Vec<u8> {
    let mut bytes = vec![0; disk.len().unwrap() as usize];
    disk.read(0, &mut bytes).unwrap();
    bytes
}

#[test]
fn what_was_synced_survives() {
    for seed in 0..50 {
        assert_eq!(
            content(&disk_of(1, seed).restart()),
            [1; LENGTH],
            "seed {seed}"
        );
    }
}

#[test]
fn unsynced_writes_survive_by_whole_sectors() {
    let mut torn = 0;
    for seed in 0..200 {
        let disk = disk_of(1, seed);
        disk.write(100, &[2; LENGTH - 100]).unwrap();
        let found = content(&disk.restart());
        assert!(found[..100].iter().all(|byte| *byte == 1), "seed {seed}");
        let edges = std::iter::once(100).chain((1..=4).map(|n| n * SECTOR));
        let edges: Vec<_> = edges.collect();
        let sectors: Vec<_> = edges
            .windows(2)
            .map(|edge| &found[edge[0]..edge[1]])
            .collect();
        assert!(
            sectors
                .iter()
                .all(|sector| sector.iter().all(|byte| *byte == sector[0]))
        );
        let mixed = sectors.iter().any(|sector| sector[0] != sectors[0][0]);
        torn += usize::from(mixed);
    }
    assert!(torn > 20, "only {torn} writes were torn");
}

#[test]
fn the_power_goes_when_it_was_told_to() {
    let disk = disk_of(1, 7);
    disk.lose_power_after(2);
    disk.write(0, b"one").unwrap();
    disk.write(0, b"two").unwrap();
    assert!(disk.has_power());
    disk.sync_data().unwrap_err();
    assert!(!disk.has_power());
    disk.write(0, b"four").unwrap_err();
    disk.read(0, &mut [0]).unwrap_err();
}

#[test]
fn what_a_failed_sync_held_is_shown_from_the_cache_and_never_stored() {
    let mut lost = 0;
    for seed in 0..50 {
        let disk = disk_of(1, seed);
        disk.set_len(3 * PAGE as u64).unwrap();
        disk.sync_data().unwrap();
        disk.fail_sync_after(1);
        disk.write(0, &[2; 9]).unwrap();
        disk.sync_data().unwrap();
        disk.write(PAGE as u64, &[3; 9]).unwrap();
        disk.sync_data().unwrap_err();
        assert_eq!((disk.has_power(), disk.failed_syncs()), (true, 1));
        assert_eq!(content(&disk)[PAGE..][..9], [3; 9]);

        disk.write(PAGE as u64 + 100, &[4; 9]).unwrap();
        disk.write(2 * PAGE as u64, &[5; 9]).unwrap();
        disk.sync_data().unwrap();
        disk.drop_cache().unwrap();
        let found = content(&disk);
        assert_eq!(found[..9], [2; 9], "seed {seed}");
        assert_eq!(found[2 * PAGE..][..9], [5; 9], "seed {seed}");
        let stored = [found[PAGE], found[PAGE + 100]];
        assert!(
            [[0, 0], [3, 4]].contains(&stored),
            "seed {seed}: {stored:?}"
        );
        lost += usize::from(stored == [0, 0]);

        disk.write(PAGE as u64, &[6; 9]).unwrap();
        disk.sync_data().unwrap();
        assert_eq!(content(&disk.restart())[PAGE..][..9], [6; 9], "seed {seed}");
    }
    assert!(lost > 10, "only {lost} writes were lost");
}

#[test]
fn a_lying_disk_keeps_nothing_for_certain() {
    let lost = (0..50).any(|seed| {
        let disk = SimulatedDisk::new(seed);
        disk.lie_about_syncs();
        disk.set_len(LENGTH as u64).unwrap();
        disk.sync_data().unwrap();
        disk.restart().len().unwrap() == 0
    });
    assert!(lost);
}

#[test]
fn a_seed_replays() {
    let leftover = |seed| {
        let disk = disk_of(1, seed);
        disk.write(0, &[2; LENGTH]).unwrap();
        content(&disk.restart())
    };
    for seed in 0..50 {
        assert_eq!(leftover(seed), leftover(seed));
    }
}
