//! Measures creating, renaming and removing small files through a mount.

use std::path::Path;
use std::{fs, io};

use anyhow::{Context, Result};

use super::mounts::{ALL, Comparison};
use crate::noise::noise;
use crate::report::{Report, Unit};
use crate::rounds::{median, timed};
use crate::site::Site;

const FILES: usize = 500;

pub(super) fn measure(site: &Site, report: &mut Report) -> Result<()> {
    for comparison in Comparison::all(site) {
        let files = comparison.scaled(FILES);
        let contents: Vec<_> = (0..files).map(|file| noise(file, 4096)).collect();
        let figures = ["create + write 4 KiB + close", "rename", "unlink"]
            .map(|what| format!("{what}, p50 of {files}"));
        comparison.run(report, ALL, (figures, Unit::Seconds), |volume| {
            volume.mounted(|root| workload(&root.join("small"), &contents))
        })?;
    }
    Ok(())
}

fn workload(folder: &Path, contents: &[Vec<u8>]) -> Result<[f64; 3]> {
    fs::create_dir(folder).context("could not create a directory")?;
    let [old, new] = ["old", "new"].map(|name| move |i| folder.join(format!("{name}-{i}")));
    let p50 = |verb: &str, call: &dyn Fn(usize) -> io::Result<()>| {
        let time = |i| timed(|| call(i).with_context(|| format!("could not {verb} file {i}")));
        let times: Result<_> = (0..contents.len()).map(time).collect();
        times.map(median)
    };
    Ok([
        p50("create", &|i| fs::write(old(i), &contents[i]))?,
        p50("rename", &|i| fs::rename(old(i), new(i)))?,
        p50("remove", &|i| fs::remove_file(new(i)))?,
    ])
}
