//! Measures real programs on each kind of mount. Every row starts on a fresh mount, and its result
//! is checked after the clock has stopped.

mod build;
mod packages;
mod repository;

use std::cell::OnceCell;
use std::collections::HashMap;

use anyhow::{Context, Result};
use clap::ValueEnum;

use super::mounts::{Row, peak_memory, storage};
use crate::options::{Subject, Work};
use crate::report::{Report, Unit};
use crate::rounds::alternate_among;
use crate::site::Site;
use crate::volume::{Network, System, Volume};
use repository::Repository;

/// Each mount of Nexus, with a baseline.
const PAIRS: [(Subject, Subject); 4] = [
    (Subject::Default, Subject::Juicefs),
    (Subject::Default, Subject::Disk),
    (Subject::Relaxed, Subject::Memory),
    (Subject::InProcess, Subject::Memory),
];

pub(super) fn measure(site: &Site, report: &mut Report) -> Result<()> {
    let (options, repository) = (&site.options, OnceCell::new());
    let rows = options
        .rows()
        .into_iter()
        .map(|work| row(site, work, &repository));
    let (rows, subjects) = (rows.collect::<Result<Vec<_>>>()?, options.subjects());
    let network = Network {
        delay: 0,
        on_minio: options.juicefs_on_minio,
    };
    let mut peaks = HashMap::new();
    let medians = alternate_among(options.rounds, &subjects, |subject| {
        let name = system(subject).name();
        let volume = Volume::start(site, system(subject), network).context(name)?;
        let mut times = Vec::new();
        for (what, run) in &rows {
            let seconds = run(&volume).with_context(|| format!("{name}: {what}"))?;
            eprintln!("  {name}: {what}: {}", Unit::Seconds.show(seconds));
            times.push(seconds);
            let peak = volume.take_peak_memory().map(|bytes| (bytes, what));
            let highest = peaks.entry(subject).or_default();
            *highest = peak.max(*highest);
        }
        Ok(times)
    })?;
    for (index, (what, _)) in rows.iter().enumerate() {
        let of = |subject| Some(medians[subjects.iter().position(|one| *one == subject)?][index]);
        compare(report, what, storage(network), of);
    }
    for subject in subjects {
        if let Some((bytes, what)) = peaks[&subject] {
            peak_memory(report, system(subject).name(), what, bytes);
        }
    }
    Ok(())
}

/// Prepares the input of a row. The rows that need the repository share one copy.
fn row<'a>(site: &'a Site, work: Work, copy: &'a OnceCell<Repository<'a>>) -> Result<Row<'a>> {
    let repository = || -> Result<&'a Repository<'a>> {
        if let Some(repository) = copy.get() {
            return Ok(repository);
        }
        let repository = Repository::copy(site)?;
        Ok(copy.get_or_init(|| repository))
    };
    match work {
        Work::Clone => repository()?.clone_row(),
        Work::Switch => repository()?.switch_row(),
        Work::Npm => Ok(packages::npm(site)),
        Work::Uv => Ok(packages::uv(site)),
        Work::Unpack => repository()?.unpack_row(),
        Work::Build => Ok(build::row(site)),
    }
}

/// Adds the comparisons of one row. A subject that was measured without its counterpart stands alone.
fn compare(report: &mut Report, what: &str, storage: &str, of: impl Fn(Subject) -> Option<f64>) {
    let label = |subject| format!("{}: {what}", system(subject).name());
    let mut compared = Vec::new();
    for (nexus, peer) in PAIRS {
        let (Some(ours), Some(theirs)) = (of(nexus), of(peer)) else {
            continue;
        };
        compared.extend([nexus, peer]);
        let name = system(peer).name();
        if peer != Subject::Juicefs {
            let baseline = format!("{name} {}", Unit::Seconds.show(theirs));
            let ratio = format!("{:.2}x the time", ours / theirs);
            report.row(&label(nexus), &Unit::Seconds.show(ours), &baseline, &ratio);
        } else {
            let peer = format!("{name} on {storage}");
            report.versus(&label(nexus), Unit::Seconds, ours, &peer, theirs);
        }
    }
    for &subject in Subject::value_variants() {
        if let Some(seconds) = of(subject).filter(|_| !compared.contains(&subject)) {
            report.row(&label(subject), &Unit::Seconds.show(seconds), "none", "");
        }
    }
}

fn system(subject: Subject) -> System {
    match subject {
        Subject::Default => System::Nexus,
        Subject::Juicefs => System::JuiceFsEverysec,
        Subject::Relaxed => System::NexusRelaxed,
        Subject::InProcess => System::NexusInProcess,
        Subject::Memory => System::Memory,
        Subject::Disk => System::Disk,
    }
}
