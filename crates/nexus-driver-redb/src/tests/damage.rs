//! Tests how the metastore handles a corrupted file.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use nexus_kernel::{Durability, Entry, Error, Freshness, KeyRange, Kind, Metastore, Scan, Txn};
use nexus_testkit::metastore::support::{Store, add, bytes, delete, put, txn, write};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::{Files, folder, in_folder, without_timer};
use crate::{RedbConfig, RedbMetastore};

/// The number of seeds for a cleanly closed file and for an unclosed file, which redb checks in
/// full. Each seed causes different damage; raise the numbers for more coverage.
const DAMAGES: [(bool, u64); 2] = [(true, 160), (false, 40)];

const PAGE: usize = 4096;

#[derive(Debug)]
enum Damage {
    /// Some bytes are changed.
    Flipped(Vec<usize>),
    /// Some pages are filled with zeros.
    Zeroed(std::ops::Range<usize>),
    /// The file is truncated.
    Cut(usize),
    /// One page is overwritten with the contents of another.
    Misplaced { from: usize, to: usize },
}

impl Damage {
    fn draw(random: &mut StdRng, length: usize) -> Self {
        // Most of the file is free pages. The pages in use are at the start.
        let used = length.min(80 * PAGE);
        let page = |random: &mut StdRng| random.random_range(0..used / PAGE) * PAGE;
        match random.random_range(0..8) {
            0 => {
                let start = page(random);
                Self::Zeroed(start..(start + PAGE * random.random_range(1..5)).min(length))
            }
            1 => Self::Cut(random.random_range(0..length)),
            2 => Self::Cut(random.random_range(0..length / PAGE) * PAGE),
            3 => Self::Misplaced {
                from: page(random),
                to: page(random),
            },
            4 => Self::Flipped(vec![random.random_range(0..PAGE)]),
            _ => {
                let count = random.random_range(1..20);
                let places = (0..count).map(|_| random.random_range(0..used));
                Self::Flipped(places.collect())
            }
        }
    }

    fn apply(&self, bytes: &mut Vec<u8>, random: &mut StdRng) {
        match self {
            Self::Flipped(places) => {
                for place in places {
                    bytes[*place] ^= random.random_range(1..=u8::MAX);
                }
            }
            Self::Zeroed(range) => bytes[range.clone()].fill(0),
            Self::Cut(length) => bytes.truncate(*length),
            Self::Misplaced { from, to } => bytes.copy_within(*from..from + PAGE, *to),
        }
    }
}

/// A file that was closed, or one whose store was stopped.
async fn whole(path: &Path, closed: bool) -> Files {
    // The small memtable sends most of the commits to the database.
    let config = RedbConfig {
        memtable_bytes_max: 4000,
        ..without_timer(path)
    };
    let store = RedbMetastore::open(&config).unwrap();
    for n in 0..40 {
        let rows = (0..10).map(|row| put(format!("k/{:04}", row * 40 + n), vec![7; 300]));
        let txn = txn([], rows.chain([add("n", 1)]).collect::<Vec<_>>());
        let _ = store.commit(txn).await.unwrap();
    }
    let _ = store.commit(txn([], [add("n", 1)])).await.unwrap();
    if closed {
        store.close().await.unwrap();
    }
    Files::read(path)
}

/// Does what a node does; answers what it was told.
async fn work(store: &RedbMetastore) -> Result<[Vec<Entry>; 2], Error> {
    let all = KeyRange {
        start: "".into(),
        end: "z".into(),
    };
    let scan = Scan::forward(all.clone(), 1000);
    let first = store.scan(scan, Freshness::Local).await?;
    store.get(b"k/0007", Freshness::Local).await?;
    for n in 0..20 {
        let durability = [Durability::Sync, Durability::Relaxed][n % 2];
        let new = put(format!("k/{n:04}x"), vec![8; 500]);
        let txn = Txn {
            durability,
            ..txn([], [new, delete(format!("k/{:04}", n * 7))])
        };
        let _ = store.commit(txn).await?;
    }
    store.sync().await?;
    let scan = Scan::backward(all, 1000);
    let last = store.scan(scan, Freshness::Local).await?;
    store.close().await?;
    Ok([first.entries, last.entries])
}

pub(super) fn told(error: &Error, why: &str) {
    assert_eq!(error.kind(), Kind::Corrupt, "{why}: {error:?}");
    assert!(error.message().contains("import-zone"), "{why}: {error:?}");
}

/// A metastore whose file is damaged says so, with what to do, and serves nothing of it, also when it is
/// started again. What it does serve is what was written.
#[tokio::test]
async fn a_damaged_file_is_told_and_never_served() {
    let folder = folder();
    let mut found = 0;
    for (closed, damages) in DAMAGES {
        let path = folder.path().join(format!("whole-{closed}"));
        let whole = whole(&path, closed).await;
        let undamaged = RedbConfig::new(folder.path().join(format!("undamaged-{closed}")));
        whole.write(&undamaged.path);
        let written = work(&RedbMetastore::open(&undamaged).unwrap()).await;
        let written = written.unwrap();
        for seed in 0..damages {
            let mut random = StdRng::seed_from_u64(seed);
            let damage = Damage::draw(&mut random, whole.database.len());
            let mut files = whole.clone();
            damage.apply(&mut files.database, &mut random);
            let config = RedbConfig::new(folder.path().join(format!("{closed}-{seed}")));
            files.write(&config.path);
            let why = format!("closed: {closed}, seed {seed}, {damage:?}");
            match RedbMetastore::open(&config) {
                Err(error) => {
                    found += 1;
                    told(&error, &why);
                }
                Ok(store) => match work(&store).await {
                    Ok(seen) => assert!(seen == written, "{why}: other rows are served"),
                    Err(error) => {
                        found += 1;
                        told(&error, &why);
                        let later = store.get(b"n", Freshness::Local).await;
                        told(&later.unwrap_err(), &why);
                        drop(store);
                        let again = RedbMetastore::open(&config);
                        told(&again.err().expect("it is still damaged"), &why);
                    }
                },
            }
            fs::remove_file(&config.path).unwrap();
        }
    }
    assert!(found > 100, "{found}");
}

/// When the node is killed and something of its last commit is damaged, the store says so: no acknowledged
/// commit is ever taken back for it.
#[tokio::test]
async fn no_acknowledged_commit_is_taken_back_for_damage() {
    let folder = folder();
    let mut config = without_timer(&folder.path().join("direct"));
    config.memtable_bytes_max = 0;
    damage_the_last_commit(&config, 97).await;
    damage_the_last_commit(&without_timer(&folder.path().join("logged")), 1).await;
}

/// Damages what the last commit changed: each such byte of the header, and each `step`th other one.
async fn damage_the_last_commit(config: &RedbConfig, step: usize) {
    let store: Store = RedbMetastore::open(config).unwrap();
    write(
        &store,
        (0..100)
            .map(|n| put(format!("old/{n:03}"), vec![7; 300]))
            .collect::<Vec<_>>(),
    )
    .await;
    let before = Files::read(&config.path);
    write(&store, [put("new", "acknowledged")]).await;
    let killed = Files::read(&config.path);
    let length = killed.database.len();
    let joined = |files: &Files| [&files.database[..], files.wal.as_ref().unwrap()].concat();
    let (before, killed) = (joined(&before), joined(&killed));
    let changed = (0..killed.len()).filter(|at| killed[*at] != *before.get(*at).unwrap_or(&0));
    let changed: Vec<_> = changed.collect();
    let header = changed.iter().filter(|at| **at < PAGE);
    let pages = changed.iter().filter(|at| **at >= PAGE).step_by(step);
    let mut damages = 0;
    for at in header.chain(pages) {
        let config = RedbConfig::new(config.path.with_extension(at.to_string()));
        let mut database = killed.clone();
        database[*at] = !database[*at];
        let wal = Some(database.split_off(length));
        Files { database, wal }.write(&config.path);
        match RedbMetastore::open(&config) {
            Err(error) => told(&error, &format!("byte {at}")),
            Ok(store) => assert_eq!(
                bytes(&(store as Store), "new").await.unwrap(),
                "acknowledged"
            ),
        }
        fs::remove_file(&config.path).unwrap();
        damages += 1;
    }
    assert!(damages > 20, "{damages}");
}

/// Commits 500 rows of 3,000 bytes.
async fn fill(store: &Store, part: usize) {
    let rows = (0..500).map(|n| put(format!("{n:03}/{part}"), vec![7; 3000]));
    write(store, rows.collect::<Vec<_>>()).await;
}

/// Gives a row of the file another name.
fn damage_a_name(config: &RedbConfig) {
    let file = File::options().write(true).open(&config.path).unwrap();
    let held = fs::read(&config.path).unwrap();
    let rows = held.windows(5).enumerate();
    for (at, _) in rows.filter(|(_, key)| key == b"250/0") {
        file.write_all_at(b"249/0", at as u64).unwrap();
    }
}

/// A store in use can be read back from its disk while others write, and what is damaged there is told.
#[tokio::test]
async fn a_store_in_use_is_verified() {
    let folder = folder();
    let config = in_folder(&folder);
    let store: Store = RedbMetastore::open(&config).unwrap();
    fill(&store, 0).await;
    let snapshot = store.snapshot().await.unwrap();
    let mut read = 0;
    for part in 1.. {
        let Some(bytes) = snapshot.verify_next().await.unwrap() else {
            break;
        };
        read += bytes;
        fill(&store, part % 3).await;
    }
    assert!(read > 500 * 3000, "{read}");
    drop(snapshot);

    damage_a_name(&config);
    let snapshot = store.snapshot().await.unwrap();
    let found = loop {
        match snapshot.verify_next().await {
            Ok(read) => assert!(read.is_some(), "the damage was not found"),
            Err(error) => break error,
        }
    };
    told(&found, "read back");
    let later = store.get(b"001/0", Freshness::Local).await;
    told(&later.unwrap_err(), "later");
}

/// Damage that comes while a store is in use is told to who reads it.
#[tokio::test]
async fn damage_of_a_store_in_use_is_told_when_it_is_read() {
    let folder = folder();
    let config = RedbConfig {
        cache_bytes: 1 << 16,
        ..in_folder(&folder)
    };
    let store: Store = RedbMetastore::open(&config).unwrap();
    fill(&store, 0).await;
    damage_a_name(&config);
    let read = store.get(b"249/0", Freshness::Local).await;
    let read = match read {
        Ok(_) => store.get(b"250/0", Freshness::Local).await,
        failed => failed,
    };
    told(&read.unwrap_err(), "read");
}
