//! Tests the search index on an in-memory zone.

use std::collections::BTreeMap;

use nexus_api::{GetSearchStatus, SearchPassages, ask};
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_fs::{
    ForkOptions, Ino, ListOptions, MoveOptions, RemoveOptions, Stores, UndoOptions, UndoWhat,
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
    for seed in (0..=u8::MAX).take_while(|seed| u64::from(*seed) < nexus_testkit::widened(4)) {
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
                    Arc::new(Ok),
                )
                .await
                .unwrap();
            let catalog = view.files.entries().map(|entry| {
                let (file, ino) = (File::of(&entry).unwrap(), Ino(entry.number(catalog::INODE)));
                (
                    file.path.clone(),
                    (
                        ino,
                        file.etag,
                        view.content_of(&file).unwrap().etag == file.etag,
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

#[tokio::test(start_paused = true)]
async fn a_full_index_says_so_and_has_room_again_when_files_go() {
    let (_zone, files, knowledge) = fresh(50_000).await;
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
    assert!(status().await.missing[0].contains("search.memory"));
    files.remove("/a", RemoveOptions::default()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(60)).await;
    let status = status().await;
    assert_eq!(
        (status.files, status.waiting, status.missing.len()),
        (1, 0, 0)
    );
}

async fn found(knowledge: &Knowledge, files: &Session, query: &str) -> Vec<String> {
    let ask = ask!(SearchPassages {
        query: query.into(),
        wait_ms: Some(60_000)
    });
    let answer = knowledge.search(files, ask).await.unwrap();
    assert_eq!(answer.missing, [""; 0]);
    answer.hits.into_iter().map(|hit| hit.path).collect()
}

#[tokio::test(start_paused = true)]
async fn an_index_on_disk_continues_and_survives_damage_and_an_erasure_elsewhere() {
    let ((zone, files, elsewhere), folder) = (fresh(1 << 30).await, tempfile::tempdir().unwrap());
    let open = || {
        Knowledge::on_disk(
            &zone,
            elsewhere.index.dependencies.clone(),
            None,
            folder.path().into(),
            0,
        )
    };
    let stored = || -> BTreeMap<_, _> {
        let paths = std::fs::read_dir(&folder)
            .unwrap()
            .map(|file| file.unwrap().path());
        paths
            .map(|path| {
                (
                    String::from_utf8_lossy(&std::fs::read(&path).unwrap()).into_owned(),
                    path,
                )
            })
            .collect()
    };
    let found_after_start = async |query| {
        let knowledge = open();
        let paths = found(&knowledge, &files, query).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        knowledge.close().await;
        paths
    };
    write(
        &files,
        "/a/secret.md",
        "---\ntags: marker\n---\napple".into(),
    )
    .await
    .unwrap();
    write(&files, "/kept", "pear".into()).await.unwrap();
    files
        .fork("/a", "/fork", ForkOptions::default())
        .await
        .unwrap();
    assert_eq!(found_after_start("apple").await, ["/a/secret.md"]);

    let before = stored();
    write(&files, "/later", "plum".into()).await.unwrap();
    assert_eq!(found_after_start("plum").await, ["/later"]);
    assert!(
        before.values().all(|file| file.exists()),
        "nothing was built again"
    );

    let (_, names) = before
        .iter()
        .find(|(bytes, _)| bytes.contains("/kept"))
        .unwrap();
    let (_, texts) = before
        .iter()
        .find(|(bytes, _)| bytes.contains("marker"))
        .unwrap();
    for file in [names, texts, &folder.path().join("manifest")] {
        std::fs::write(file, "damaged").unwrap();
        assert_eq!(found_after_start("pear plum").await, ["/kept", "/later"]);
    }

    elsewhere
        .erase(&files.erase("/a/secret.md", None, None).await.unwrap())
        .await
        .unwrap();
    assert_eq!(found_after_start("apple pear").await, ["/kept"]);
    assert!(!stored().keys().any(|bytes| bytes.contains("marker")));
}
