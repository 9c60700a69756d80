//! Measures the sequential write and the cold read of a large file through a mount.
//!
//! The read is cold on both sides: the mount is new, and the server's files are not in the page cache.

use std::cell::Cell;
use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::mounts::{Comparison, peak_memory};
use crate::noise::noise;
use crate::report::{MIB, Report, Unit, size};
use crate::rounds::{alternate, timed};
use crate::servers::nexus::Nexus;
use crate::site::Site;
use crate::volume::{System, Volume};

pub(super) fn measure(site: &Site, report: &mut Report) -> Result<()> {
    for comparison in Comparison::all(site) {
        let content = noise(0, comparison.scaled(1024) * MIB);
        let figures = (figures(&content), Unit::BytesPerSecond);
        let systems = [System::Nexus, System::JuiceFsEverysec];
        let peak = Cell::new(None);
        comparison.run(report, systems, figures, |volume| {
            let rates = rates(volume, &content)?;
            peak.set(peak.get().max(volume.take_peak_memory()));
            Ok(rates)
        })?;
        let mount = format!("{}{}", System::Nexus.name(), comparison.suffix());
        let during = format!("the write and read of {}", size(content.len()));
        peak_memory(
            report,
            &mount,
            &during,
            peak.get().context("no mount was measured")?,
        );
    }
    Ok(())
}

/// Compares the node's drivers for buffers, and a mount that shares memory with the node.
pub(super) fn buffers(site: &Site, report: &mut Report) -> Result<()> {
    const SUBJECTS: [(&str, Option<&str>); 5] = [
        ("system", None),
        ("pool", None),
        ("huge-pages", None),
        ("numa", None),
        ("system", Some("--shared-memory")),
    ];
    let content = noise(0, site.options.shrunk(1024) * MIB);
    let medians = alternate(site.options.rounds, SUBJECTS, |(driver, option)| {
        let node = Nexus::single_with(site, &["--set", &format!("memory.buffers={driver}")])?;
        rates(&Volume::of_node(site, node, option), &content)
    })?;
    for (index, figure) in figures(&content).iter().enumerate() {
        for ((driver, option), rates) in SUBJECTS.iter().zip(&medians).skip(1) {
            let (what, system) = (
                format!("`{}`: {figure}", option.unwrap_or(driver)),
                medians[0][index],
            );
            report.versus(
                &what,
                Unit::BytesPerSecond,
                rates[index],
                "`system`",
                system,
            );
        }
    }
    Ok(())
}

fn figures(content: &[u8]) -> [String; 2] {
    ["sequential write + fsync", "cold read"]
        .map(|what| format!("{what} of {}", size(content.len())))
}

fn rates(volume: &Volume<'_>, content: &[u8]) -> Result<[f64; 2]> {
    let written = volume.mounted(|root| timed(|| write(&root.join("large"), content)));
    let written = written.context("could not write the file")?;
    volume.evict()?;
    let read = volume.mounted(|root| timed(|| read(&root.join("large"), content)));
    let read = read.context("could not read the file")?;
    Ok([written, read].map(|seconds| content.len() as f64 / seconds))
}

/// Writes a new file in blocks of 1 MiB, and makes it durable.
pub(super) fn write(path: &Path, content: &[u8]) -> Result<()> {
    let mut file = File::create(path)?;
    for block in content.chunks(MIB) {
        file.write_all(block)?;
    }
    Ok(file.sync_all()?)
}

fn read(path: &Path, content: &[u8]) -> Result<()> {
    let (mut file, mut buffer) = (File::open(path)?, vec![0; MIB]);
    for (index, block) in content.chunks(MIB).enumerate() {
        file.read_exact(&mut buffer)?;
        ensure!(buffer == block, "MiB {index} differs from what was written");
    }
    Ok(())
}
