//! Tests for reading what is left of a damaged store.

use nexus_kernel::{Metastore, Op, Revision, Txn};

use super::*;
use crate::Salvage;
use crate::format::{BRANCH, LEAF, PAGE_BYTES};

async fn put(store: &RedbMetastore, keys: impl IntoIterator<Item = String>) {
    let ops = keys
        .into_iter()
        .map(|key| Op::Put(key.into(), vec![7; 900].into()));
    let txn = Txn {
        ops: ops.collect(),
        ..Txn::default()
    };
    let _ = store.commit(txn).await.unwrap();
}

#[tokio::test]
async fn a_damaged_page_hides_only_its_own_range_and_the_leaves_of_a_branch_are_still_found() {
    let (folder, keys) = (
        folder(),
        Vec::from_iter((0..150).map(|n| format!("{n:0>300}"))),
    );
    let config = in_folder(&folder);
    let store = RedbMetastore::open(&config).unwrap();
    put(&store, keys.clone()).await;
    store.close().await.unwrap();
    let (whole, mut branches) = (fs::read(&config.path).unwrap(), 0);
    for page in (0..whole.len()).step_by(PAGE_BYTES) {
        if page > 0 && ![LEAF, BRANCH].contains(&whole[page]) {
            continue;
        }
        let mut bytes = whole.clone();
        bytes[page..page + PAGE_BYTES].fill(0);
        fs::write(&config.path, bytes).unwrap();
        let salvage = Salvage::open(&config.path).unwrap();
        let gaps = Vec::from_iter(salvage.rows().filter_map(Result::err));
        let rest = keys
            .iter()
            .filter(|key| !gaps.iter().any(|gap| gap.contains(key.as_bytes())));
        assert!(
            salvage
                .rows()
                .flatten()
                .map(|row| row.key)
                .eq(rest.cloned()),
            "{page}"
        );
        assert!(page > 0 || gaps.is_empty() && salvage.lost_commits.is_some());
        if whole[page] == BRANCH && !gaps.is_empty() {
            let strays = Vec::from_iter(salvage.stray_rows().map(|row| row.key));
            assert!(
                keys.iter()
                    .all(|key| strays.iter().any(|stray| stray == key))
            );
            branches += 1;
        }
    }
    assert!(branches > 2, "the tree has three levels");
}

#[tokio::test]
async fn the_commits_after_a_damaged_record_of_the_log_are_kept_and_the_loss_is_reported() {
    let folder = folder();
    let [path, copy] = ["store", "copy"].map(|name| folder.path().join(name));
    let store = RedbMetastore::open(&without_timer(&path)).unwrap();
    for n in 1..=5 {
        put(&store, [format!("key {n}")]).await;
    }
    fs::copy(&path, &copy).unwrap();
    for lost in [3, 5] {
        let mut log = fs::read(with_suffix(&path, ".wal")).unwrap();
        let key = format!("key {lost}");
        let at = log
            .windows(5)
            .position(|bytes| bytes == key.as_bytes())
            .unwrap();
        log[at] ^= 1;
        fs::write(with_suffix(&copy, ".wal"), log).unwrap();
        let salvage = Salvage::open(&copy).unwrap();
        let revisions = salvage.rows().map(|row| row.unwrap().value.revision.0);
        assert!(revisions.eq((1..=5).filter(|n| *n != lost)));
        assert_eq!(salvage.lost_commits.unwrap().0, Revision(lost - 1));
    }
}
