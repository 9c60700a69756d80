//! Tests thinning retention, and compares it with a model that knows only the times of writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::time::format_rfc3339;
use nexus_driver_memory::MemoryMetastore;
use nexus_fs::{
    At, MoveOptions, NewSnapshot, RestoreOptions, RetentionLimits, Stores, Thinning, UndoOptions,
    UndoWhat,
};
use nexus_kernel::{Durability, Kind, Result, Revision, Timestamp};
use nexus_service_api::Clock;
use nexus_testkit::metastore::{Call, WatchedMetastore, Watcher};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use tokio::sync::Notify;

use super::{HOUR, Kept, at, oldest};
use crate::forks::fork;
use crate::support::{memory_stores, text, text_at};

const HOUR_NS: i64 = 3_600_000_000_000;
const NAMES: [&str; 3] = ["a", "b", "c"];

async fn thin(kept: &Kept, pattern: &str, keep: Thinning) {
    let set = kept
        .files
        .set_thinning_retention(pattern, RetentionLimits::default(), keep);
    set.await.unwrap();
}

fn hourly(count: u32) -> Thinning {
    Thinning {
        hourly: Some(count),
        ..Thinning::default()
    }
}

/// Returns the numbers of the hour, day, week, month and year that a time is in.
fn periods(time: i64) -> [i64; 5] {
    let (day, date) = (time / HOUR_NS / 24, format_rfc3339(Timestamp(time)));
    let (year, month): (i64, i64) = (date[..4].parse().unwrap(), date[5..7].parse().unwrap());
    // The first day of 1970 was a Thursday.
    [time / HOUR_NS, day, (day + 3) / 7, year * 12 + month, year]
}

struct Write {
    time: i64,
    revision: Revision,
    content: String,
    is_pinned: bool,
}

struct Model {
    kept: Kept,
    keep: Thinning,
    writes: [Vec<Write>; 3],
    /// What snapshots and forks must show: a path, a point in history and the content.
    pinned: Vec<(String, At, String)>,
}

impl Model {
    /// Returns whether the policy keeps the first of these writes. Earlier passes play no part.
    fn keeps(&self, writes: &[Write]) -> bool {
        let (keep, now) = (self.keep, self.kept.clock.now().0);
        let (since, end, current) = (
            periods(writes[0].time),
            periods(writes[1].time),
            periods(now),
        );
        let counts = [
            keep.hourly,
            keep.daily,
            keep.weekly,
            keep.monthly,
            keep.yearly,
        ];
        let is_last_of_period =
            |i: usize| since[i] < end[i] && current[i] - end[i] < counts[i].unwrap_or(0).into();
        (0..5).any(is_last_of_period)
            || writes.len() <= keep.last.unwrap_or(0) as usize
            || (now - writes[1].time).unsigned_abs() < keep.within_ms.unwrap_or(0) * 1_000_000
    }

    async fn write(&mut self, file: usize, by_rename: bool) {
        let (kept, path) = (&self.kept, format!("/d/{}", NAMES[file]));
        // Contents repeat, so that deleted and kept versions share blobs.
        let content = (self.writes[file].len() % 7).to_string();
        let mut revision = kept
            .write(if by_rename { "/d/new" } else { &path }, &content)
            .await;
        if by_rename {
            revision = kept
                .files
                .rename("/d/new", &path, MoveOptions::default())
                .await
                .unwrap()
                .revision;
        }
        self.writes[file].push(Write {
            time: kept.clock.now().0,
            revision,
            content,
            is_pinned: false,
        });
    }

    async fn pin(&mut self, by_fork: bool) {
        let files = &self.kept.files;
        let (directory, point) = if by_fork {
            let directory = format!("/fork{}", self.pinned.len());
            fork(files, "/d", &directory).await;
            (directory, At::Latest)
        } else {
            let snapshot = files.create_snapshot("/d", NewSnapshot::default()).await;
            ("/d".to_owned(), at(snapshot.unwrap().revision))
        };
        for (name, writes) in NAMES.iter().zip(&mut self.writes) {
            let current = writes.last_mut().unwrap();
            current.is_pinned = true;
            self.pinned.push((
                format!("{directory}/{name}"),
                point.clone(),
                current.content.clone(),
            ));
        }
    }

    /// Collects, and compares every version with the model. Counts the kept and the deleted ones.
    async fn check(&self, seed: u64, seen: &mut [usize; 2]) {
        let (kept, files) = (&self.kept, &self.kept.files);
        kept.pass(Duration::from_mins(1));
        let planned = files.compact(kept.clock.now(), true).await.unwrap();
        assert_eq!(
            kept.compact().await.versions,
            planned.versions,
            "seed {seed}"
        );
        assert_eq!(kept.compact().await.rows, 0, "seed {seed}");
        files.gc(false).await.unwrap();
        for (name, writes) in NAMES.iter().zip(&self.writes) {
            let path = format!("/d/{name}");
            let listed = files.versions(&path, 1_000, None).await.unwrap();
            for (i, pair) in writes.windows(2).enumerate() {
                let case = format!("seed {seed}, write {i} of {path}, {:?}", self.keep);
                let read = files
                    .read(&path, at(Revision(pair[1].revision.0 - 1)))
                    .await;
                let is_listed = listed.iter().any(|it| it.revision == pair[0].revision);
                if self.keeps(&writes[i..]) {
                    assert_eq!(read.expect(&case).bytes, pair[0].content, "{case}");
                    assert!(is_listed, "{case}");
                    seen[0] += 1;
                } else if !pair[0].is_pinned {
                    oldest(&read.expect_err(&case));
                    assert!(!is_listed, "{case}");
                    seen[1] += 1;
                }
            }
        }
        for (path, point, content) in &self.pinned {
            assert_eq!(
                text_at(files, path, point.clone()).await,
                *content,
                "seed {seed}"
            );
        }
    }
}

/// Thinning keeps exactly what its rules, snapshots and forks need, however often it runs.
#[tokio::test]
async fn thinning_keeps_what_the_model_keeps() {
    let mut seen = [0; 2];
    for seed in 0..16 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut count = |most: u32| {
            random
                .random_bool(0.6)
                .then(|| random.random_range(1..=most))
        };
        let keep = Thinning {
            within_ms: count(5).map(|hours| u64::from(hours) * 3_600_000 + 30_000),
            last: count(4).filter(|_| seed % 3 == 0),
            hourly: count(30),
            daily: count(10).or(Some(1)),
            weekly: count(4),
            monthly: count(3),
            yearly: count(2),
        };
        let mut model = Model {
            kept: Kept::new().await,
            keep,
            writes: Default::default(),
            pinned: Vec::new(),
        };
        model.kept.pass(HOUR * 24 * 700);
        thin(
            &model.kept,
            if seed % 4 == 0 { "/d/**" } else { "/**" },
            keep,
        )
        .await;
        for file in 0..3 {
            model.write(file, false).await;
        }
        for _ in 0..70 {
            let most = *[10, 10, 90, 90, 90, 900, 2_000, 20_000]
                .choose(&mut random)
                .unwrap();
            model
                .kept
                .pass(Duration::from_mins(random.random_range(0..most)));
            match random.random_range(0..30) {
                0 => model.pin(random.random()).await,
                1 => model.kept = model.kept.reopened().await,
                2..5 => model.check(seed, &mut seen).await,
                other => {
                    model
                        .write(other % 3, other > 24 && keep.last.is_none())
                        .await;
                }
            }
        }
        model.check(seed, &mut seen).await;
        assert_eq!(model.kept.problems().await, Vec::<String>::new());
    }
    assert!(seen.iter().all(|count| *count > 200), "{seen:?}");
}

/// The end of a kept hour can be read and restored. An undo never falls back to the wrong version.
#[tokio::test]
async fn the_end_of_an_hour_is_read_and_restored() {
    let kept = Kept::new().await;
    let files = &kept.files;
    thin(&kept, "/**", hourly(3)).await;
    let mut last = Revision::ZERO;
    for hour in 0..5 {
        for part in ["early", "late"] {
            let content = format!("{hour} {part}");
            last = kept.write("/d/f", &content).await;
            let note = vec![("note".to_owned(), Some(content.into()))];
            files
                .set_metadata("/d/f", note, Durability::Sync)
                .await
                .unwrap();
        }
        kept.pass(HOUR);
        kept.compact().await;
    }
    let full = |hour: i64| At::Time(Timestamp(hour * HOUR_NS));
    oldest(&files.stat("/", full(2)).await.unwrap_err());
    assert_eq!(text_at(files, "/d/f", full(3)).await, "2 late");
    assert_eq!(
        files.metadata("/d/f", full(4)).await.unwrap()[0].1,
        "3 late"
    );

    let undo = |revision| files.undo(UndoOptions::new(UndoWhat::Operation(revision)));
    undo(last).await.unwrap_err();
    assert_eq!(text(files, "/d/f").await, "4 late");
    let newer = kept.write("/d/f", "mistake").await;
    kept.pass(HOUR);
    kept.compact().await;
    undo(newer).await.unwrap();
    assert_eq!(text(files, "/d/f").await, "4 late");
    files
        .restore("/d", full(4), RestoreOptions::default())
        .await
        .unwrap();
    assert_eq!(text(files, "/d/f").await, "3 late");

    for count in [0, 1_001] {
        let set = files.set_thinning_retention("/**", RetentionLimits::default(), hourly(count));
        assert_eq!(set.await.unwrap_err().kind(), Kind::InvalidArgument);
    }
}

/// Holds up the next commit when it is armed.
#[derive(Default)]
struct Delay {
    is_armed: AtomicBool,
    reached: Notify,
    released: Notify,
}

#[async_trait]
impl Watcher for Delay {
    async fn before(&self, call: Call<'_>) -> Result<()> {
        if matches!(call, Call::Commit(_)) && self.is_armed.swap(false, Ordering::SeqCst) {
            self.reached.notify_one();
            self.released.notified().await;
        }
        Ok(())
    }
}

/// A change that began before the full hour can commit after later ones. The hour must still end at
/// one revision, or successive passes would delete the states of each candidate.
#[tokio::test]
async fn an_hour_ends_at_the_same_revision_as_the_log_grows() {
    let metastore = Arc::new(WatchedMetastore::new(
        Arc::new(MemoryMetastore::new()),
        Delay::default(),
    ));
    let delay: &Delay = &metastore;
    let kept = Kept::on(Stores {
        metastore: metastore.clone(),
        ..memory_stores()
    })
    .await;
    thin(&kept, "/f", hourly(5)).await;
    kept.write("/slow", "1").await;
    kept.write("/f", "before").await;
    delay.is_armed.store(true, Ordering::SeqCst);
    tokio::join!(kept.write("/slow", "2"), async {
        delay.reached.notified().await;
        kept.pass(HOUR);
        kept.write("/f", "after").await;
        delay.released.notify_one();
    });
    let hour = || text_at(&kept.files, "/f", At::Time(Timestamp(HOUR_NS)));
    let first = hour().await;
    for number in 0..30 {
        kept.write("/f", &number.to_string()).await;
        kept.compact().await;
        assert_eq!(hour().await, first);
    }
}
