//! Compares the blame of a long history with `git blame`.

use std::fmt::Write;
use std::fs::{self, File};
use std::time::Instant;

use anyhow::{Result, ensure};
use nexus_api::{Blame, ask};
use nexus_fs::WriteOptions;
use nexus_kernel::Durability;

use crate::mount::git_in;
use crate::report::{Report, time};
use crate::zone::{TestZone, folder};

const VERSIONS: usize = 1_000;
const LINES: usize = 1_000;
const ROUNDS: usize = 5;

pub(crate) async fn run(report: &mut Report) -> Result<()> {
    let (zone, repository) = (TestZone::new().await?, folder()?);
    let stream = repository.path().join("stream");
    fs::write(&stream, write_versions(&zone).await?)?;
    let git = |arguments: &[&str]| git_in(repository.path(), arguments);
    ensure!(git(&["init", "-q"]).status()?.success(), "git init failed");
    let mut import = git(&["fast-import", "--quiet"]);
    import.stdin(File::open(&stream)?);
    ensure!(import.status()?.success(), "git fast-import failed");
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let start = Instant::now();
        let blame = zone.files.blame(ask!(Blame { path: "/f".into() })).await?;
        ours.push(start.elapsed());
        let is_whole = blame.origins.iter().all(|it| it.cut.is_none());
        ensure!(is_whole, "the blame was cut short");
        let start = Instant::now();
        let output = git(&["blame", "bench", "--", "f"]).output()?;
        theirs.push(start.elapsed());
        ensure!(output.status.success(), "git blame failed");
    }
    let [ours, theirs] = [ours, theirs].map(|mut times| {
        times.sort_unstable();
        times[ROUNDS / 2]
    });
    report.row(
        format!("blame of {LINES} lines over {VERSIONS} versions, p50"),
        time(ours),
        format!("git blame {}", time(theirs)),
        Some(ours.as_secs_f64() / theirs.as_secs_f64()),
        "<= 1",
        ours <= theirs,
    );
    zone.close().await
}

/// Writes versions that each change two lines, and returns them as input for `git fast-import`. The
/// last line never changes, so a blame has to examine them all.
async fn write_versions(zone: &TestZone) -> Result<String> {
    let line = |number, version| format!("    let value_{number} = compute({version});\n");
    let mut lines = Vec::from_iter((0..LINES).map(|number| line(number, 0)));
    let mut stream = String::new();
    for version in 0..VERSIONS {
        for number in [version * 37, version * 101].map(|it| it % (LINES - 1)) {
            lines[number] = line(number, version);
        }
        let content = lines.concat();
        writeln!(
            stream,
            "commit refs/heads/bench\ncommitter Bench <a@b> {version} +0000\ndata 0\n\
             M 100644 inline f\ndata {}\n{content}",
            content.len()
        )?;
        let options = WriteOptions {
            durability: Durability::Relaxed,
            ..WriteOptions::default()
        };
        zone.files.write("/f", content.into(), options).await?;
    }
    zone.files.sync().await?;
    Ok(stream)
}
