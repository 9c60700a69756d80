//! Compares the SQL tables in a record store with a walk of the zone, after random operations.

use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use nexus_driver_sql::{SqlRecordStore, SqliteConfig};
use nexus_fs::{
    At, ListOptions, LogQuery, NewSnapshot, RetentionLimits, Session, SnapshotQuery, UndoOptions,
    UndoWhat,
};
use nexus_kernel::{Durability, Revision};
use nexus_store_api::tables::{FILES, METADATA, OPERATIONS, SNAPSHOTS, TAGS};
use nexus_store_api::{Cell, Edit, Fit, QueryLimits, RecordStore, Update, tables};
use nexus_test_model::ops::{Draw, Mix};
use nexus_test_model::subject::{Subject, memory_stores};
use nexus_test_model::tree::Tree;
use nexus_testkit::widened;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const SECOND: i64 = 1_000_000_000;

type Rows = Vec<Vec<Cell>>;

/// Once the SQL tables have caught up, they match both the zone and freshly rebuilt tables row by
/// row. This holds after any changes, undos, forks and garbage collection, however far the tables
/// had fallen behind. It also holds while they are rebuilt in steps, which restore any lost rows.
#[tokio::test]
async fn the_tables_say_what_a_walk_of_the_zone_says() {
    for seed in 0..widened(6) {
        let folder = tempfile::tempdir().unwrap();
        let store = |name| SqlRecordStore::sqlite(SqliteConfig::new(folder.path().join(name)));
        let (following, anew) = (store("following"), store("anew"));
        let mut subject = Subject::new(memory_stores(), 1 << 20).await;
        let mut draw = Draw {
            random: StdRng::seed_from_u64(seed),
            mix: Mix {
                forks: true,
                ..Mix::default()
            },
        };
        let mut tree = Tree::new(0);
        let mut cursor = None;
        catch_up(&subject, &following).await;
        for step in 1..150 {
            subject.clock.set(step * 10 * SECOND);
            let op = draw.op(&tree);
            _ = tree.apply(&op, step);
            _ = subject.apply(&op).await;
            besides(&subject.session, &mut draw.random, step).await;
            if seed % 10 == 0 {
                cursor = rebuild_step(&subject, &following, cursor).await;
            }
            if draw.random.random_ratio(1, 4) {
                catch_up(&subject, &following).await;
                compare(
                    &subject.session,
                    &following,
                    &format!("seed {seed}, step {step}"),
                )
                .await;
            }
        }
        catch_up(&subject, &following).await;
        catch_up(&subject, &anew).await;
        if seed % 2 == 0 {
            empty_and_rebuild(&subject, &anew).await;
        }
        for table in tables::ALL {
            let all = format!("select * from {}", table.name);
            assert_eq!(
                rows(&following, &all).await,
                rows(&anew, &all).await,
                "seed {seed}: {all}"
            );
        }
    }
}

/// Tables that show what a crash has taken from the zone are not gone on with, nor are those of another.
#[tokio::test]
async fn tables_of_another_history_are_told_from_ours() {
    let mut sources = Vec::new();
    for (time, writes) in [(1, 2), (1, 1), (2, 3)] {
        let subject = Subject::new(memory_stores(), 1 << 20).await;
        subject.clock.set(time * SECOND);
        for _ in 0..writes {
            subject
                .session
                .create_snapshot("/", NewSnapshot::default())
                .await
                .unwrap();
        }
        sources.push(subject.zone.record_source(&[]));
    }
    let mut mark = sources[0].update(None).await.unwrap().mark;
    for (source, fit) in sources.iter().zip([Fit::Follows, Fit::Astray, Fit::Astray]) {
        assert_eq!(source.fit(mark).await.unwrap(), fit);
    }
    mark.zone.0 += 1;
    assert_eq!(sources[0].fit(mark).await.unwrap(), Fit::Foreign);
}

/// What the model of the tree does not do. Much of it is refused, which is as good.
async fn besides(files: &Session, random: &mut StdRng, step: i64) {
    let newest = files.revision().await.unwrap();
    let name = format!("s{}", random.random_range(0..3));
    match random.random_range(0..40) {
        0..4 if step > 80 => {
            let from = Revision(newest.0.saturating_sub(random.random_range(0..8)));
            _ = files
                .undo(UndoOptions::new(UndoWhat::Range { from, to: newest }))
                .await;
        }
        4 => {
            _ = files
                .create_snapshot(
                    "/",
                    NewSnapshot {
                        name: Some(name),
                        ..NewSnapshot::default()
                    },
                )
                .await;
        }
        5 => _ = files.delete_snapshot(&name).await,
        6 => {
            _ = files
                .set_tags("/", &[name], &[], Durability::Sync)
                .await
                .unwrap();
        }
        7 => {
            let limits = RetentionLimits {
                max_age: Some(Duration::from_secs(120)),
                ..RetentionLimits::default()
            };
            files.set_retention("/**", limits).await.unwrap();
            files.compact(files.now(), false).await.unwrap();
        }
        _ => {}
    }
}

async fn catch_up(subject: &Subject, store: &SqlRecordStore) {
    let source = subject.zone.record_source(&[]);
    let mark = store.claim().await.unwrap().mark;
    store
        .apply(mark, source.update(mark).await.unwrap())
        .await
        .unwrap();
}

async fn rebuild_step(
    subject: &Subject,
    store: &SqlRecordStore,
    from: Option<String>,
) -> Option<String> {
    let source = subject.zone.record_source(&[]);
    let mark = store.claim().await.unwrap().mark.unwrap();
    let (update, next) = source.rebuild_step(mark, from.as_deref(), 2).await.unwrap();
    store.apply(Some(mark), update).await.unwrap();
    next
}

async fn empty_and_rebuild(subject: &Subject, store: &SqlRecordStore) {
    let mark = store.claim().await.unwrap().mark.unwrap();
    let stored = [FILES, METADATA, TAGS, OPERATIONS, SNAPSHOTS];
    let edits = stream::iter(stored.map(Edit::Clear)).map(Ok).boxed();
    store
        .apply(Some(mark), Update { edits, mark })
        .await
        .unwrap();
    let mut cursor = rebuild_step(subject, store, None).await;
    while cursor.is_some() {
        cursor = rebuild_step(subject, store, cursor).await;
    }
}

async fn rows(store: &SqlRecordStore, sql: &str) -> Rows {
    let limits = QueryLimits {
        rows: usize::MAX,
        bytes: usize::MAX,
        time: Duration::from_secs(60),
    };
    sorted(store.query(sql, limits).await.unwrap().rows)
}

fn sorted(mut rows: Rows) -> Rows {
    rows.sort_by_cached_key(|row| format!("{row:?}"));
    rows
}

/// Files, metadata and tags.
async fn walk(zone: &Session) -> [Rows; 3] {
    let all = ListOptions {
        recursive: true,
        details: true,
        limit: ListOptions::LIMIT_MAX,
        ..ListOptions::default()
    };
    let below = zone.list("/", all).await.unwrap().entries.into_iter();
    let root = ("/".to_owned(), zone.stat("/", At::Latest).await.unwrap());
    let (mut files, mut metadata, mut tags) = (Rows::new(), Rows::new(), Rows::new());
    for (path, stat) in below
        .map(|entry| (entry.path, entry.stat.unwrap()))
        .chain([root])
    {
        let at = Cell::from(path.as_str());
        if stat.target.is_none() {
            for (key, value) in zone.metadata(&path, At::Latest).await.unwrap() {
                metadata.push(vec![at.clone(), key.into(), hex::encode(value).into()]);
            }
            let found = zone.tags(&path, At::Latest).await.unwrap();
            tags.extend(found.into_iter().map(|tag| vec![at.clone(), tag.into()]));
        }
        files.push(vec![
            at,
            stat.kind.as_str().into(),
            stat.size.into(),
            stat.etag.map(|etag| etag.to_string()).into(),
            stat.version.into(),
            format!("{:04o}", stat.mode).into(),
            stat.created.into(),
            Some(stat.modified).filter(|_| !stat.is_dir()).into(),
            stat.ino.0.into(),
            stat.owner.into(),
            stat.target.into(),
        ]);
    }
    [files, metadata, tags]
}

async fn compare(zone: &Session, store: &SqlRecordStore, when: &str) {
    let [files, metadata, tags] = walk(zone).await;
    let log: Vec<_> = zone
        .log_stream(LogQuery::default())
        .try_collect()
        .await
        .unwrap();
    let operations = log.into_iter().flat_map(|record| {
        let changes = record.changes.into_iter();
        changes.map(move |change| {
            vec![
                record.revision.0.into(),
                change.kind.as_str().into(),
                change.path.into(),
            ]
        })
    });
    let snapshots = zone
        .snapshots(SnapshotQuery::default())
        .await
        .unwrap()
        .snapshots
        .into_iter();
    let snapshots =
        snapshots.map(|snapshot| vec![snapshot.name.into(), snapshot.revision.0.into()]);
    for (sql, walked) in [
        (
            "select path, kind, size, etag, version, mode, created, modified, inode, owner, target from files",
            files,
        ),
        (
            "select path, key, coalesce(value_hex, lower(hex(value))) from metadata",
            metadata,
        ),
        ("select path, tag from tags", tags),
        (
            "select revision, kind, path from operations",
            operations.collect(),
        ),
        ("select name, revision from snapshots", snapshots.collect()),
    ] {
        assert_eq!(rows(store, sql).await, sorted(walked), "{when}: {sql}");
    }
}
