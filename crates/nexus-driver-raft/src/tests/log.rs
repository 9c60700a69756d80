//! Tests Raft log entries that are too large for one transaction of the underlying store.

use std::sync::Arc;
use std::sync::atomic::Ordering;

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
