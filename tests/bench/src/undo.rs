//! Benchmarks undoing an agent's session, one save in a long history, and a large removal.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use nexus_api::{Undo, ask};
use nexus_fs::{
    At, MoveOptions, RemoveOptions, Session, UndoOptions, UndoProgress, UndoReport, UndoWhat,
    WriteOptions,
};
use nexus_kernel::Durability;
use nexus_service_api::Context;

use crate::mount::peak_mib;
use crate::report::{Report, time};
use crate::scale::resident_mib;
use crate::zone::{TestZone, noise, path};

const OPERATIONS: usize = 10_000;
const FILE_BYTES: usize = 500;
/// The time limit for the undo, in milliseconds.
const MS_MAX: u128 = 1_000;
/// The name of the session.
const RUN: &str = "bench";
/// The number of operations in the short history.
const FEW: usize = 1_000;
const ROUNDS: usize = 21;
const MEMORY_MIB_MAX: u64 = 512;

/// `size` is the number of operations in the long history, and of files in the removal.
pub(crate) async fn run(report: &mut Report, size: usize) -> Result<()> {
    session(report).await?;
    removal(report, size).await?;
    one_save(report, size).await
}

async fn session(report: &mut Report) -> Result<()> {
    let zone = TestZone::new().await?;
    zone.fill("/run", OPERATIONS, |i| noise(i, FILE_BYTES))
        .await?;
    let agent = in_session(&zone, RUN);
    let start = Instant::now();
    for i in 0..OPERATIONS {
        operation(&agent, i).await?;
    }
    drop(agent);
    zone.files.sync().await?;
    let did = start.elapsed();
    let what = UndoWhat::OfSession(RUN.into());
    let start = Instant::now();
    let planned = undo(&zone.files, what.clone(), true).await?;
    let plan = start.elapsed();
    ensure!(planned.revisions.is_empty(), "a dry run changed something");
    let start = Instant::now();
    let undone = undo(&zone.files, what, false).await?;
    let took = start.elapsed();
    ensure!(
        undone.operations.len() == OPERATIONS,
        "some operations were not undone"
    );
    report.row(
        format!("undo of {OPERATIONS} operations, durable"),
        time(took),
        format!(
            "doing them, relaxed, {}; the dry run {}",
            time(did),
            time(plan)
        ),
        Some(took.as_secs_f64() / did.as_secs_f64()),
        "<= 1 s",
        took.as_millis() <= MS_MAX,
    );
    zone.close().await
}

/// Edits, makes, removes and renames, in turn.
async fn operation(agent: &Session, i: usize) -> Result<()> {
    let path = path("/run", i);
    let content = noise(OPERATIONS + i, FILE_BYTES);
    let options = relaxed();
    match i % 4 {
        0 => agent.write(&path, content, options).await?,
        1 => {
            agent
                .write(&format!("{path}-new"), content, options)
                .await?
        }
        2 => {
            let options = RemoveOptions {
                durability: Durability::Relaxed,
                ..RemoveOptions::default()
            };
            agent.remove(&path, options).await?
        }
        _ => {
            let options = MoveOptions {
                durability: Durability::Relaxed,
                ..MoveOptions::default()
            };
            agent
                .rename(&path, &format!("{path}-moved"), options)
                .await?
        }
    };
    Ok(())
}

async fn undo(files: &Session, what: UndoWhat, dry_run: bool) -> nexus_kernel::Result<UndoReport> {
    let options = UndoOptions {
        dry_run,
        ..UndoOptions::new(what)
    };
    files.undo(options).await
}

/// Removes files one by one, as `rm -rf` does on a mount, and undoes that.
async fn removal(report: &mut Report, files: usize) -> Result<()> {
    let zone = TestZone::new().await?;
    zone.fill("/all", files, |i| noise(i, FILE_BYTES)).await?;
    let agent = in_session(&zone, RUN);
    let options = RemoveOptions {
        durability: Durability::Relaxed,
        ..RemoveOptions::default()
    };
    let start = Instant::now();
    for i in 0..files {
        let file = path("/all", i);
        agent.remove(&file, options).await?;
        let (directory, _) = file.rsplit_once('/').expect("the path is absolute");
        if i + 1 == files || !path("/all", i + 1).starts_with(directory) {
            agent.remove(directory, options).await?;
        }
    }
    drop(agent);
    zone.files.sync().await?;
    let removed = start.elapsed();

    // This resets the peak to the present resident memory.
    std::fs::write("/proc/self/clear_refs", "5")?;
    let resident = resident_mib("self")?;
    let request = ask!(Undo {
        session: Some(RUN.into())
    });
    let start = Instant::now();
    zone.files
        .undo_in_parts(&request, UndoProgress::default(), &())
        .await?;
    zone.files.sync().await?;
    let took = start.elapsed();
    let peak = peak_mib(std::process::id())?;
    for i in (0..files).step_by(97) {
        ensure!(
            read(&zone, &path("/all", i)).await? == noise(i, FILE_BYTES),
            "file {i} was not restored"
        );
    }
    report.row(
        format!("undo of the removal of {files} files"),
        time(took),
        format!("removing them one by one, relaxed, {}", time(removed)),
        Some(took.as_secs_f64() / removed.as_secs_f64()),
        "< 1",
        took < removed,
    );
    report.row(
        "peak memory during that undo",
        format!("{peak} MiB"),
        format!("before it {resident} MiB"),
        None,
        "<= 512 MiB",
        peak <= MEMORY_MIB_MAX,
    );
    zone.close().await
}

async fn one_save(report: &mut Report, operations: usize) -> Result<()> {
    let short = undo_save_among(FEW).await?;
    let long = undo_save_among(operations).await?;
    for (i, age) in ["before", "after"].into_iter().enumerate() {
        let ratio = long[i].as_secs_f64() / short[i].as_secs_f64();
        report.row(
            format!("undo of one save made {age} {operations} operations, relaxed, p50"),
            time(long[i]),
            format!("with {FEW} operations {}", time(short[i])),
            Some(ratio),
            "<= 2",
            ratio <= 2.0,
        );
    }
    Ok(())
}

/// Returns the median times to undo a save that was made before this many operations, and after them.
async fn undo_save_among(operations: usize) -> Result<[Duration; 2]> {
    let zone = TestZone::new().await?;
    zone.fill("/other", FEW, |i| noise(i, FILE_BYTES)).await?;
    let old = edit_together(&zone, "/old").await?;
    for i in 0..operations {
        zone.files
            .write(
                &path("/other", i % FEW),
                noise(FEW + i, FILE_BYTES),
                relaxed(),
            )
            .await?;
    }
    let new = edit_together(&zone, "/new").await?;
    zone.files.sync().await?;
    let times = [undo_saves(&zone, old).await?, undo_saves(&zone, new).await?];
    zone.close().await?;
    Ok(times)
}

/// An agent and then a person change each file. Returns its path and the revision of the agent's save.
async fn edit_together(zone: &TestZone, top: &str) -> Result<Vec<(String, u64)>> {
    zone.fill(top, ROUNDS, |_| text("first", "last")).await?;
    let (agent, person) = (in_session(zone, RUN), in_session(zone, "person"));
    let mut saves = Vec::new();
    for i in 0..ROUNDS {
        let file = path(top, i);
        let revision = save(&agent, &file, text("agent", "last")).await?;
        save(&person, &file, text("agent", "person")).await?;
        saves.push((file, revision));
    }
    Ok(saves)
}

/// Saves as an editor does, by renaming a new file over the old one. Returns the last revision.
async fn save(author: &Session, file: &str, content: Bytes) -> Result<u64> {
    let draft = format!("{file}.new");
    author.write(&draft, content, relaxed()).await?;
    let options = MoveOptions {
        durability: Durability::Relaxed,
        ..MoveOptions::default()
    };
    Ok(author.rename(&draft, file, options).await?.revision.0)
}

async fn undo_saves(zone: &TestZone, saves: Vec<(String, u64)>) -> Result<Duration> {
    let mut times = Vec::new();
    for (file, revision) in saves {
        // A flush would take longer than the undo, and hide its cost.
        let request = ask!(Undo {
            save: Some(revision),
            durability: Durability::Relaxed
        });
        let start = Instant::now();
        zone.files.undo_request(&request).await?;
        times.push(start.elapsed());
        ensure!(
            read(zone, &file).await? == text("first", "person"),
            "the save of {file} was not undone"
        );
    }
    times.sort_unstable();
    Ok(times[times.len() / 2])
}

async fn read(zone: &TestZone, file: &str) -> Result<Bytes> {
    Ok(zone.files.read(file, At::Latest).await?.bytes)
}

fn text(first: &str, last: &str) -> Bytes {
    format!("{first}\ntwo\nthree\nfour\nfive\n{last}\n").into()
}

/// Names a program, as a mount does. Without one, each step of a save stands alone.
fn in_session(zone: &TestZone, name: &str) -> Session {
    let mut context = Context::system();
    context.session = Some(name.into());
    context.program = Some("editor[1]".into());
    zone.zone.session(context)
}

fn relaxed() -> WriteOptions {
    WriteOptions {
        durability: Durability::Relaxed,
        ..WriteOptions::default()
    }
}
