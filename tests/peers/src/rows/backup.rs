//! Measures what a backup costs writers, and a restore against restic's.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Result;

use crate::load::Store;
use crate::noise::noise;
use crate::process::{output, pause};
use crate::report::{MIB, Report, Unit, size};
use crate::rounds::{alternate, timed};
use crate::servers::nexus::Nexus;
use crate::site::Site;

/// The directories, each with the number and the size of its files. Each becomes a zone.
const FILES: [(&str, usize, usize); 3] = [
    ("small", 10_000, 4096),
    ("medium", 2000, 64 << 10),
    ("large", 16, 16 * MIB),
];

pub(super) fn measure(site: &Site, report: &mut Report) -> Result<()> {
    let (node, files) = (Nexus::single(site)?, site.scratch()?);
    let (mut count, mut bytes) = (0, 0);
    let mut send = node.connect()?;
    for (directory, number, length) in FILES {
        fs::create_dir(files.path().join(directory))?;
        output(node.cli(site).args(["mkdir", &format!("/{directory}")]))?;
        output(
            node.cli(site)
                .args(["zones", "split", &format!("/{directory}")]),
        )?;
        for file in 0..site.options.shrunk(number) {
            let (name, content) = (format!("{directory}/{file}"), noise(count, length));
            send(&node.put(&name, &content))?;
            fs::write(files.path().join(name), content)?;
            (count, bytes) = (count + 1, bytes + length);
        }
    }
    let [ours, theirs] = restores(site, &node, files.path())?;
    let what = format!("restore of {count} files, {}", size(bytes));
    report.versus(&what, Unit::Seconds, ours, "restic", theirs);

    let next = AtomicUsize::new(count);
    let [[during], [without]] = alternate(site.options.rounds, [true, false], |backs_up| {
        let destination = site.scratch()?;
        let rate = write_rate(&node, &next, || {
            if backs_up {
                output(node.cli(site).arg("backup").arg(destination.path()))?;
            } else {
                pause(Duration::from_secs(2));
            }
            Ok(())
        })?;
        Ok([rate])
    })?;
    let what = "durable HTTP PUT of 4 KiB in 3 zones during a full backup";
    report.versus(what, Unit::PerSecond, during, "no backup", without);
    Ok(())
}

/// Returns the seconds in which Nexus and restic restore the files and make them durable.
fn restores(site: &Site, node: &Nexus, files: &Path) -> Result<[f64; 2]> {
    let (backups, repository) = (site.scratch()?, site.scratch()?);
    let restic = || -> Command {
        let mut command = site.installed("restic");
        command.env("RESTIC_PASSWORD", "benchmark");
        command.arg("--repo").arg(repository.path());
        command
    };
    output(node.cli(site).arg("backup").arg(backups.path()))?;
    output(restic().arg("init"))?;
    output(restic().arg("backup").arg(files))?;
    let [[ours], [theirs]] = alternate(site.options.rounds, [true, false], |is_nexus| {
        let target = site.scratch()?;
        let mut command;
        if is_nexus {
            command = site.command(&site.options.node);
            command.arg("restore").arg(backups.path()).arg("--data");
        } else {
            command = restic();
            command.args(["restore", "latest", "--target"]);
        }
        command.arg(target.path().join("restored"));
        rustix::fs::sync();
        Ok([timed(|| output(&mut command).map(|_| rustix::fs::sync()))?])
    })?;
    Ok([ours, theirs])
}

/// Returns the requests per second of one writer in each zone while `work` runs.
fn write_rate(node: &Nexus, next: &AtomicUsize, work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let (first, is_done) = (next.load(Ordering::Relaxed), AtomicBool::new(false));
    let write = &|directory: &str| -> Result<()> {
        let mut send = node.connect()?;
        while !is_done.load(Ordering::Relaxed) {
            let file = next.fetch_add(1, Ordering::Relaxed);
            send(&node.put(&format!("{directory}/{file}"), &noise(file, 4096)))?;
        }
        Ok(())
    };
    rustix::fs::sync();
    std::thread::scope(|scope| {
        let writers = FILES.map(|(directory, ..)| scope.spawn(move || write(directory)));
        let seconds = timed(work);
        is_done.store(true, Ordering::Relaxed);
        for writer in writers {
            writer.join().expect("a writer does not panic")?;
        }
        Ok((next.load(Ordering::Relaxed) - first) as f64 / seconds?)
    })
}
