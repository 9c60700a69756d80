//! Measures the sequential write and the cold read of a large file through a mount.
//!
//! The read is cold on both sides: the mount is new, and the server's files are not in the page cache.

use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::mounts::Comparison;
use crate::noise::noise;
use crate::report::{MIB, Report, Unit, size};
use crate::rounds::timed;
use crate::site::Site;
use crate::volume::System;

pub(super) fn measure(site: &Site, report: &mut Report) -> Result<()> {
    for comparison in Comparison::all(site, true) {
        let content = noise(0, comparison.scaled(1024) * MIB);
        let figures = ["sequential write + fsync", "cold read"]
            .map(|what| format!("{what} of {}", size(content.len())));
        let systems = [System::Nexus, System::JuiceFsEverysec];
        comparison.run(report, systems, (figures, Unit::BytesPerSecond), |volume| {
            let written = volume.mounted(|root| timed(|| write(&root.join("large"), &content)));
            let written = written.context("could not write the file")?;
            volume.evict()?;
            let read = volume.mounted(|root| timed(|| read(&root.join("large"), &content)));
            let read = read.context("could not read the file")?;
            Ok([written, read].map(|seconds| content.len() as f64 / seconds))
        })?;
    }
    Ok(())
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
