//! Tests the Raft log's formats, and entries that are too large for one transaction of its store.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use nexus_driver_memory::MemoryMetastore;
use nexus_kernel::{Kind, Metastore, Op};
use nexus_testkit::metastore::support::txn;
use raft::eraftpb::Entry;

use super::disk::{Drive, Rows};
use super::world::SharedRng;
use crate::log::{FORMAT, Log, Write};
use crate::wire::{Head, Membership};

fn write(commit: u64, entries: &[Entry]) -> Vec<Write> {
    let head = Head {
        format: FORMAT,
        commit,
        membership: Some(Membership::default()),
        ..Head::default()
    };
    vec![Write {
        head,
        clears: false,
        entries: entries.to_vec(),
    }]
}

fn entry(index: u64, bytes: usize) -> Entry {
    Entry {
        index,
        term: 1,
        data: vec![index as u8; bytes].into(),
        ..Entry::default()
    }
}

#[tokio::test]
async fn an_entry_is_whole_or_not_there_after_a_crash() {
    let drive = Drive {
        chance: SharedRng::without_delays(),
        fails: Arc::default(),
        hangs: Arc::default(),
        lies: false,
    };
    let (rows, entries) = (
        Arc::new(Rows::new(&drive)),
        [entry(1, 10), entry(2, 17 << 20)],
    );
    Log::create(rows.clone(), "zone", write(0, &[]).remove(0).head)
        .await
        .unwrap();
    drive.fails.store(true, Ordering::Relaxed);
    Log::open(rows.clone(), "zone")
        .await
        .unwrap()
        .0
        .write(write(2, &entries))
        .await
        .unwrap_err();
    let mut counts = std::collections::BTreeSet::new();
    while counts.len() < 3 {
        let rows = Arc::new(rows.after_crash().await);
        let (mut log, head, kept) = Log::open(rows.clone(), "zone").await.unwrap();
        assert!(entries.starts_with(&kept) && head.commit <= kept.len() as u64);
        counts.insert(kept.len());
        // Nothing of a half entry gets into the one that takes its place.
        let next = entry(kept.len() as u64 + 1, 5);
        log.write(write(0, std::slice::from_ref(&next)))
            .await
            .unwrap();
        assert!(Log::open(rows, "zone").await.unwrap().2 == [kept, vec![next]].concat());
    }
}

#[tokio::test]
async fn placement_raises_the_format_to_2_whose_samples_stay_readable() {
    let samples: [(&str, &'static [u8]); 3] = [
        ("h", b"\x08\x02\x4a\x0a\x32\x08\x07\0\0\0\0\0\0\0"),
        (
            "herased",
            b"\x08\x02\x4a\x06\x38\x04\x40\x01\x48\x03\x78\x05\x80\x01\x06\x88\x01\x01",
        ),
        ("hnewer", b"\x08\x03\x4a\0"),
    ];
    let store = Arc::new(MemoryMetastore::new());
    let rows = samples.map(|(key, head)| Op::Put(key.into(), head.into()));
    store.commit(txn([], rows)).await.map(drop).unwrap();
    let root = Log::head(&*store, "").await.unwrap();
    assert_eq!(root.members().placed_on, [7]);
    let erased = Log::head(&*store, "erased").await.unwrap();
    let members = erased.members();
    assert_eq!(
        [
            members.recovered_at,
            members.epoch,
            erased.held_at,
            erased.erased_at
        ],
        [3, 4, 5, 6]
    );
    assert!(members.is_moving && erased.is_tombstone);
    let refused = Log::head(&*store, "newer").await.unwrap_err();
    assert_eq!(refused.kind(), Kind::Unsupported);

    for (mut head, format) in [(write(0, &[]).remove(0).head, 1), (root, 2), (erased, 2)] {
        head.format = FORMAT;
        Log::create(store.clone(), "new", head).await.unwrap();
        assert_eq!(Log::head(&*store, "new").await.unwrap().format, format);
    }
}
