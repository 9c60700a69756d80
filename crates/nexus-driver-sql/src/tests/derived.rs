//! Tests the derived store on SQLite.

use std::sync::Arc;
use std::time::Duration;

use nexus_store_api::DerivedStore;
use nexus_testkit::derived_store::{MODEL, assert_empty, contract, embedded, found, query};
use tempfile::TempDir;

use crate::{SqliteConfig, SqliteDerivedStore};

#[cfg(feature = "postgres")]
mod postgres;

const FILE: &str = "search.sqlite";

fn sqlite() -> (SqliteDerivedStore, TempDir) {
    let folder = TempDir::new().unwrap();
    (
        SqliteDerivedStore::new(SqliteConfig::new(folder.path().join(FILE))),
        folder,
    )
}

fn files(folder: &TempDir) -> Vec<Vec<u8>> {
    let entries = folder.path().read_dir().unwrap().flatten();
    entries
        .flat_map(|entry| std::fs::read(entry.path()))
        .collect()
}

async fn until(holds: impl AsyncFn() -> bool) {
    let polling = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(50), polling)
        .await
        .unwrap();
}

#[tokio::test]
async fn sqlite_keeps_the_contract_and_only_a_write_creates_its_file() {
    let (store, _folder) = sqlite();
    assert_empty(&store).await;
    assert!(!store.is_in_use());
    contract(&store).await;
}

#[tokio::test]
async fn erased_vectors_are_in_no_file() {
    let ((store, folder), secret) = (sqlite(), embedded(77, 2));
    let entries = (0..100).map(|number| embedded(number, 2));
    store.put_vectors(MODEL, entries.collect()).await.unwrap();
    assert_eq!(found(&store, query(77, 1)).await[0].0, 0);
    let traces = || {
        let bytes = files(&folder).concat();
        [secret.content.as_bytes(), &secret.value, &secret.signs[1]]
            .map(|trace| bytes.windows(trace.len()).any(|it| it == trace))
    };
    assert_eq!(traces(), [true; 3]);
    store.erase(vec![secret.content.clone()]).await.unwrap();
    assert_eq!(traces(), [false; 3]);
}

#[tokio::test]
async fn the_store_recovers_from_damage_to_any_page() {
    const PAGE: usize = 4_096;
    let (store, folder) = sqlite();
    store
        .put_vectors(MODEL, vec![embedded(0, 9)])
        .await
        .unwrap();
    drop(store);
    let whole = files(&folder).concat();
    for start in (0..whole.len()).step_by(PAGE) {
        let ((store, folder), mut damaged) = (sqlite(), whole.clone());
        damaged[start..][..PAGE].fill(0x55);
        std::fs::write(folder.path().join(FILE), damaged).unwrap();
        _ = store.nearest(query(0, 99)).await;
        _ = store.put_vectors(MODEL, vec![embedded(0, 3)]).await;
        store
            .put_vectors(MODEL, vec![embedded(0, 3)])
            .await
            .unwrap();
        assert_eq!(found(&store, query(0, 99)).await.len(), 3, "{start}");
    }
}

#[tokio::test]
async fn a_damaged_or_deleted_file_is_created_again_and_reads_pass_a_writer() {
    let (store, folder) = sqlite();
    let file = folder.path().join(FILE);
    std::fs::write(&file, "no database").unwrap();
    store.get("a", "b").await.unwrap_err();
    for number in 0..2 {
        store
            .put_vectors(MODEL, vec![embedded(number, 1)])
            .await
            .unwrap();
        let writer = rusqlite::Connection::open(&file).unwrap();
        writer.execute_batch("BEGIN EXCLUSIVE").unwrap();
        let erase = store.erase(vec!["absent".into()]);
        let (erased, ()) = tokio::join!(erase, async {
            assert_eq!(found(&store, query(number, 9)).await.len(), 1);
            drop(writer);
        });
        erased.unwrap();
        std::fs::remove_file(&file).unwrap();
    }
}

#[tokio::test]
async fn a_released_file_is_read_and_moved_without_what_was_erased_meanwhile() {
    let ((old, folder), (new, _folder)) = (sqlite(), sqlite());
    let released = "CREATE TABLE derived (content TEXT, kind TEXT, value BLOB NOT NULL, PRIMARY KEY (content, kind));
        INSERT INTO derived VALUES ('a', 'text', x'01'), ('b', 'text', x'01')";
    rusqlite::Connection::open(folder.path().join(FILE))
        .unwrap()
        .execute_batch(released)
        .unwrap();
    let entries = (0..600).map(|number| embedded(number, 1));
    old.put_vectors(MODEL, entries.collect()).await.unwrap();
    new.put("b", "text", vec![2]).await.unwrap();

    let store = old.move_into(Arc::new(new));
    store.erase(vec!["content-99".into()]).await.unwrap();
    for _ in ["during the move", "after it"] {
        assert_eq!(store.contents("", 999).await.unwrap().len(), 601);
        let keys = ["a", "b"].map(|content| (content.into(), "text".into()));
        assert_eq!(
            store.get_all(keys.into()).await.unwrap(),
            [Some(vec![1]), Some(vec![2])]
        );
        until(async || files(&folder).is_empty()).await;
    }
    assert_eq!(found(&*store, query(0, 999)).await.len(), 599);
}
