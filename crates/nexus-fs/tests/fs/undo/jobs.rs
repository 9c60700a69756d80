//! Tests undo and restore in several commits, on a store whose commits are small.

use std::sync::Mutex;

use async_trait::async_trait;
use nexus_api::{NEEDS_JOB, Restore, Undo, ask};
use nexus_fs::{Checkpoint, Session, Stores, UndoProgress, UndoReport};
use nexus_kernel::{Error, Kind, Limits, Result};

use super::common::{Entry, World, everything, of, refused, remove, rename};
use crate::costs::limited_store;
use crate::support::{memory_stores, put, text};

/// The changes to this many files fill more than one page of the log.
const MANY: usize = 90;
const FEW: usize = 36;

/// Fails after each commit, as a crash or a full disk would.
#[derive(Default)]
struct Interrupting(Mutex<UndoProgress>);

#[async_trait]
impl Checkpoint<UndoProgress> for Interrupting {
    async fn reached(&self, so_far: &UndoProgress) -> Result<()> {
        let last = std::mem::replace(&mut *self.0.lock().unwrap(), so_far.clone());
        match last.commits == so_far.commits {
            true => Ok(()),
            false => Err(Error::unavailable("interrupted")),
        }
    }
}

enum Job {
    Undo(&'static str),
    Restore(u64),
}

impl Job {
    async fn step(&self, files: &Session, checkpoint: &Interrupting) -> Option<UndoReport> {
        let from = checkpoint.0.lock().unwrap().clone();
        let outcome = match self {
            Self::Undo(name) => {
                let undo = ask!(Undo {
                    session: Some((*name).into())
                });
                files.undo_in_parts(&undo, from, checkpoint).await
            }
            Self::Restore(point) => {
                let restore = ask!(Restore {
                    path: "/".into(),
                    at: point.to_string().into()
                });
                files.restore_in_parts(&restore, from, checkpoint).await
            }
        };
        outcome
            .map_err(|error| assert_eq!(error.message(), "interrupted"))
            .ok()
    }

    async fn finish(&self, files: &Session, checkpoint: &Interrupting) -> UndoReport {
        for _ in 0..100 {
            if let Some(report) = self.step(files, checkpoint).await {
                return report;
            }
        }
        panic!("the job does not end");
    }
}

async fn state(world: &World) -> Vec<Entry> {
    world.assert_sound().await;
    let all = everything(&world.others).await.into_iter();
    all.map(|entry| Entry { ino: 0, ..entry }).collect()
}

/// Returns a zone in which we have done much, with the state and the revision before that.
/// A job takes about eight commits to revert it.
async fn damaged(files: usize) -> (World, Vec<Entry>, u64) {
    let metastore = limited_store(Limits {
        txn_items_max: files * 100 / 9,
        ..Limits::STANDARD
    });
    let world = World::on(Stores {
        metastore,
        ..memory_stores()
    })
    .await;
    for top in ["singly", "whole", "moved", "saved", "replaced"] {
        for number in 0..files {
            put(
                &world.others,
                &format!("/{top}/{}/{number}", number % 3),
                "old",
            )
            .await;
        }
    }
    let (before, point) = (state(&world).await, world.others.revision().await.unwrap());
    let ours = &world.ours;
    remove(ours, "/replaced").await;
    for number in 0..files {
        let file = |top: &str| format!("/{top}/{}/{number}", number % 3);
        remove(ours, &file("singly")).await;
        put(ours, &file("moved"), "edited").await;
        put(ours, &file("new"), "new").await;
        rename(ours, &file("moved"), &format!("/new/moved-{number}")).await;
        put(ours, "/scratch", "saved").await;
        rename(ours, "/scratch", &file("saved")).await;
        put(ours, &file("replaced"), "again").await;
    }
    for path in ["/singly/0", "/singly/1", "/singly/2", "/singly", "/whole"] {
        remove(ours, path).await;
    }
    (world, before, point.0)
}

#[tokio::test]
async fn a_job_that_is_interrupted_after_every_commit_reverts_everything_and_is_redone() {
    for restores in [false, true] {
        let (world, before, point) = damaged(MANY).await;
        let after = state(&world).await;
        let error = refused(world.others.undo(of("ours")).await, Kind::LimitExceeded);
        assert!(error.fact(NEEDS_JOB).is_some(), "{error}");
        let job = if restores {
            Job::Restore(point)
        } else {
            Job::Undo("ours")
        };
        for (job, name, expected) in [(job, "job", before), (Job::Undo("job"), "redo", after)] {
            let report = job.finish(&world.run(name), &Interrupting::default()).await;
            assert_eq!(
                (report.conflicts, report.remaining),
                (vec![], vec![]),
                "{name} {restores}"
            );
            let now = state(&world).await;
            assert_eq!(
                now.iter().zip(&expected).find(|(a, b)| a != b),
                None,
                "{name} {restores}"
            );
            assert_eq!(now.len(), expected.len());
        }
    }
}

#[tokio::test]
async fn a_conflict_stops_a_job_before_its_first_commit() {
    let (world, ..) = damaged(FEW).await;
    put(&world.others, "/saved/0/0", "theirs").await;
    let report = Job::Undo("ours")
        .step(&world.others, &Interrupting::default())
        .await;
    assert_eq!(report.unwrap().conflicts[0].path, "/saved/0/0");
}

#[tokio::test]
async fn what_others_write_during_a_job_is_kept() {
    for restores in [false, true] {
        let (world, _, point) = damaged(FEW).await;
        let job = if restores {
            Job::Restore(point)
        } else {
            Job::Undo("ours")
        };
        let (files, checkpoint) = (world.run("job"), Interrupting::default());
        assert_eq!(job.step(&files, &checkpoint).await, None);
        let paths = [
            "/saved/0/0",
            "/singly/0/0",
            "/whole/1/theirs",
            "/new/2/theirs",
            "/theirs",
        ];
        for path in paths {
            put(&world.others, path, "theirs").await;
        }
        job.finish(&files, &checkpoint).await;
        for path in paths {
            assert_eq!(text(&files, path).await, "theirs", "{path} {restores}");
        }
        for path in ["/singly/0/3", "/whole/1/1", "/moved/2/2"] {
            assert_eq!(text(&files, path).await, "old", "{path} {restores}");
        }
    }
}
