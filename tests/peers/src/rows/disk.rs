//! Measures how much a node's data folder grows for many small changes of one file.
//!
//! Sizes hardly vary, so each row has one round.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::load::Store;
use crate::mount::Mount;
use crate::noise::noise;
use crate::process::{output, pause};
use crate::report::{MIB, Report, size};
use crate::servers::nexus::Nexus;
use crate::site::Site;
use crate::volume::walk;

const APPENDS: usize = 10_000;
const LINE_BYTES: usize = 200;
const UPDATES: usize = 200;
/// Four rows fit into a page, so the database has 50 MB.
const ROWS: usize = 48_800;
const PAGE_BYTES: usize = 4096;
/// A workload stops early at this growth, so that it cannot fill the disk.
const GROWTH_MAX: usize = 2048 * MIB;

pub(super) fn measure(site: &Site, report: &mut Report) -> Result<()> {
    appends_over_http(site, report).context("could not append over HTTP")?;
    appends_through_mount(site, report).context("could not append through a mount")?;
    updates(site, report).context("could not update a SQLite file through a mount")
}

fn appends_over_http(site: &Site, report: &mut Report) -> Result<()> {
    let nexus = Nexus::single(site)?;
    let mut send = nexus.connect()?;
    send(&nexus.put("log", &[]))?;
    let growth = grow(site, &nexus, APPENDS, |i| {
        send(&nexus.append("log", &line(i)))
    })?;
    growth.report(report, "appends of 200 bytes over HTTP", LINE_BYTES);
    Ok(())
}

fn appends_through_mount(site: &Site, report: &mut Report) -> Result<()> {
    let nexus = Nexus::single(site)?;
    let mount = Mount::start(site, "nexus-mount", nexus.mount(site, nexus.address, None))?;
    let log = mount.root().join("log");
    File::create(&log)?;
    let growth = grow(site, &nexus, APPENDS, |i| {
        let mut file = File::options().append(true).open(&log)?;
        Ok(file.write_all(&line(i))?)
    })?;
    let length = fs::metadata(&log)?.len() as usize;
    let expected = growth.steps * LINE_BYTES;
    ensure!(length == expected, "{length} bytes, instead of {expected}");
    let what = "appends of 200 bytes through a mount (open, write, close)";
    growth.report(report, what, LINE_BYTES);
    mount.finish()
}

fn updates(site: &Site, report: &mut Report) -> Result<()> {
    let sqlite = |file: &Path, sql: &str| output(site.installed("sqlite3").arg(file).arg(sql));
    let (scratch, rows) = (site.scratch()?, site.options.shrunk(ROWS));
    let original = scratch.path().join("database");
    let create = format!(
        "CREATE TABLE t (id INTEGER PRIMARY KEY, updates, body); \
         INSERT INTO t SELECT value, 0, hex(randomblob(500)) FROM generate_series(0, {rows} - 1)"
    );
    sqlite(&original, &create)?;
    let content = fs::read(original)?;
    let nexus = Nexus::single(site)?;
    let mount = Mount::start(site, "nexus-mount", nexus.mount(site, nexus.address, None))?;
    let database = mount.root().join("database");
    super::large::write(&database, &content)?;
    let growth = grow(site, &nexus, UPDATES, |i| {
        let (change, id) = ("updates = updates + 1", i * 7919 % rows);
        let sql = format!("UPDATE t SET {change}, body = hex(randomblob(500)) WHERE id = {id}");
        sqlite(&database, &sql).map(drop)
    })?;
    let stored = sqlite(&database, "SELECT sum(updates) FROM t")?;
    let (stored, steps) = (stored.trim(), growth.steps.to_string());
    ensure!(stored == steps, "{stored} of {steps} updates were stored");
    let megabytes = content.len() as f64 / 1e6;
    let what = format!("one-row updates of a SQLite file of {megabytes:.1} MB through a mount");
    growth.report(report, &what, PAGE_BYTES);
    mount.finish()
}

/// Returns a line of a log.
fn line(number: usize) -> Vec<u8> {
    format!("{number:06} {}\n", hex::encode(noise(number, 96))).into_bytes()
}

struct Growth {
    bytes: usize,
    steps: usize,
    planned: usize,
}

/// Runs the steps of a workload, and returns how much the node's folder has grown.
fn grow(
    site: &Site,
    nexus: &Nexus,
    full: usize,
    mut step: impl FnMut(usize) -> Result<()>,
) -> Result<Growth> {
    let settled = || {
        pause(Duration::from_secs(site.options.settle));
        rustix::fs::sync();
        allocated(nexus.folder())
    };
    let (before, planned, mut steps) = (settled()?, site.options.shrunk(full), 0);
    while steps < planned {
        step(steps)?;
        steps += 1;
        if steps % planned.div_ceil(40) == 0 && allocated(nexus.folder())? > before + GROWTH_MAX {
            break;
        }
    }
    Ok(Growth {
        bytes: settled()?.saturating_sub(before),
        steps,
        planned,
    })
}

impl Growth {
    /// Adds the row. The baseline is what the steps change, at `step_bytes` each.
    fn report(&self, report: &mut Report, what: &str, step_bytes: usize) {
        let changed = self.steps * step_bytes;
        let mut figure = size(self.bytes);
        if self.steps < self.planned {
            figure += &format!(", stopped after {}", self.steps);
        }
        report.row(
            &format!("disk growth for {} {what}", self.planned),
            &figure,
            &format!("changed in the file {}", size(changed)),
            &format!("{:.2}x as much", self.bytes as f64 / changed as f64),
        );
    }
}

/// Returns the disk space that a folder takes, like `du`.
fn allocated(folder: &Path) -> Result<usize> {
    let mut bytes = 0;
    let walked = walk(folder, &mut |_, metadata| {
        bytes += metadata.blocks() as usize * 512;
        Ok(())
    });
    walked.with_context(|| format!("could not measure {}", folder.display()))?;
    Ok(bytes)
}
