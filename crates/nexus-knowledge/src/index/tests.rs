//! Tests the search index on an in-memory zone.

use std::collections::BTreeMap;

use nexus_api::{GetSearchStatus, ask};
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_fs::{
    ForkOptions, ListOptions, MoveOptions, RemoveOptions, Stores, UndoOptions, UndoWhat,
    WriteOptions, Zone, ZoneConfig,
};
use nexus_service_api::{Context, SystemClock, SystemEntropy};
use nexus_testkit::authorizer::Open;

use super::*;
use crate::Knowledge;

async fn fresh(memory_bytes: u64) -> (Zone, Session, Knowledge) {
    let stores = Stores {
        metastore: Arc::new(MemoryMetastore::new()),
        objects: Arc::new(MemoryObjectStore::new(Arc::new(SystemClock))),
    };
    let zone = Zone::open(stores, Arc::new(Open), ZoneConfig::default())
        .await
        .unwrap();
    let knowledge = Knowledge::new(
        &zone,
        Dependencies::new("none".into(), memory_bytes, Arc::new(SystemEntropy)),
        None,
    );
    knowledge.start().unwrap();
    (zone.clone(), zone.session(Context::system()), knowledge)
}

async fn write(files: &Session, path: &str, text: String) -> Result<()> {
    files
        .write(
            path,
            text.into(),
            WriteOptions {
                parents: true,
                ..WriteOptions::default()
            },
        )
        .await
        .map(drop)
}

/// Many of them are refused, which is as good.
async fn change_something(files: &Session, random: &[u8]) -> Result<()> {
    let path = |random: &[u8]| {
        random[1..=1 + usize::from(random[0] % 3)]
            .iter()
            .map(|name| ["/a", "/b", "/c"][usize::from(name % 3)])
            .collect::<String>()
    };
    let (one, other, over) = (
        path(&random[1..]),
        path(&random[5..]),
        MoveOptions::default(),
    );
    let recent = Revision(
        files
            .revision()
            .await?
            .0
            .saturating_sub(u64::from(random[9] % 4)),
    );
    match random[0] % 12 {
        0 => files
            .remove(
                &one,
                RemoveOptions {
                    recursive: true,
                    ..RemoveOptions::default()
                },
            )
            .await
            .map(drop),
        1 | 2 => files.rename(&one, &other, over).await.map(drop),
        3 => files.copy(&one, &other, over).await.map(drop),
        4 => files
            .fork(&one, &other, ForkOptions::default())
            .await
            .map(drop),
        5 => files
            .hard_link(&one, &other, Default::default())
            .await
            .map(drop),
        6 => files
            .undo(UndoOptions::new(UndoWhat::Operation(recent)))
            .await
            .map(drop),
        7 => files.mkdir(&one, Default::default()).await.map(drop),
        _ => write(files, &one, format!("word{}", random[9] % 16)).await,
    }
}

#[tokio::test]
async fn the_catalog_is_the_tree_whatever_happens_to_it() {
    for seed in 0..12_u8 {
        let (_zone, files, knowledge) = fresh(1 << 30).await;
        for step in 0..120_u8 {
            let random = *blake3::hash(&[seed, step]).as_bytes();
            let _ = change_something(&files, &random).await;
            if random[10] > 85 {
                continue;
            }
            let options = ListOptions {
                recursive: true,
                details: true,
                ..ListOptions::default()
            };
            let listed = files.list("/", options).await.unwrap().entries.into_iter();
            let tree: BTreeMap<_, _> = listed
                .filter_map(|entry| Some((entry.path, (entry.ino, entry.stat?.etag?, true))))
                .collect();
            let view = knowledge
                .index
                .look(
                    &files,
                    &["/".into()],
                    &At::Latest,
                    WaitPolicy::of(Some(60_000)),
                )
                .await
                .unwrap();
            let catalog = view.files().map(|seen| {
                (
                    seen.path(),
                    (
                        seen.file.ino,
                        seen.file.content.etag,
                        seen.file.content.read().is_some(),
                    ),
                )
            });
            assert_eq!(
                catalog.collect::<BTreeMap<_, _>>(),
                tree,
                "seed {seed}, step {step}"
            );
        }
    }
}

#[tokio::test]
async fn a_full_index_says_so_and_has_room_again_when_files_go() {
    let (_zone, files, knowledge) = fresh(100_000).await;
    let words = |first: usize| {
        (first..first + 8_000)
            .map(|number| format!("w{number} "))
            .collect()
    };
    let status = async || {
        knowledge
            .status(
                &files,
                ask!(GetSearchStatus {
                    wait_ms: Some(60_000)
                }),
            )
            .await
            .unwrap()
    };
    write(&files, "/a", words(0)).await.unwrap();
    assert_eq!(status().await.files, 1);
    write(&files, "/b", words(1)).await.unwrap();
    assert!(status().await.unreadable[0].why.contains("search.memory"));
    files.remove("/a", RemoveOptions::default()).await.unwrap();
    assert_eq!(status().await.files, 0);
    write(&files, "/b", words(2)).await.unwrap();
    assert_eq!(status().await.files, 1);
}
