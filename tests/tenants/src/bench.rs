//! Benchmarks how well tenants share a node, and how a node copes with many files and zones.

mod heavy;
mod neighbours;
mod scale;
mod zones;

use std::path::PathBuf;

use anyhow::{Result, ensure};
use clap::{ValueEnum, value_parser};
use nexus_peers::report::Report;

use self::heavy::Kind;
use crate::node::{Folder, Program};

/// Measures a quiet tenant beside noisy ones, very large zones and many zones. Needs Linux.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The parts to measure, separated by commas [default: all].
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    only: Vec<Part>,
    /// The kinds of heavy work in the parts quiet and noisy, separated by commas [default: all].
    #[arg(long, value_delimiter = ',')]
    kinds: Vec<Kind>,
    /// The length of each measurement in the parts quiet and noisy.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// The number of the noisy tenant's concurrent requests.
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = value_parser!(u32).range(1..=1000))]
    clients: u32,
    /// The size of the larger zone in the part files, a multiple of 100,000.
    #[arg(long, value_name = "N", default_value_t = 10_000_000, value_parser = scale::parse_size)]
    files: usize,
    /// The number of writes in the longer history of the part history, a multiple of 100,000.
    #[arg(long, value_name = "N", default_value_t = 10_000_000, value_parser = scale::parse_size)]
    operations: usize,
    /// The number of those writes in one commit. More fill a zone sooner, with fewer revisions.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=100))]
    batch: u32,
    /// The number of zones in the part zones.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = value_parser!(u32).range(10..10_000))]
    zones: u32,
    #[command(flatten)]
    program: Program,
    /// A `nexus-node` of an earlier version, as the baseline of the part noisy. It gets no --set.
    #[arg(long, value_name = "PROGRAM")]
    earlier_node: Option<PathBuf>,
    /// The folder of the embedding model. `cargo xtask setup` installs the default.
    #[arg(long, value_name = "FOLDER", default_value = ".tools/models/wordllama")]
    model: PathBuf,
    /// The folder for the nodes' logs and data. The data is removed afterwards.
    #[arg(long, default_value = "target/tenants")]
    folder: PathBuf,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    /// The p99 of a quiet tenant beside each kind of noisy one, against its p99 alone.
    Quiet,
    /// The rate of a noisy tenant on an otherwise idle node, against --earlier-node.
    Noisy,
    /// Everyday operations among --files files, against a tenth of them.
    Files,
    /// Everyday operations after --operations writes, against a tenth of them.
    History,
    /// The memory, threads and descriptors of --zones open zones, against a tenth of them.
    Zones,
}

impl Options {
    fn has(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }
}

/// Measures the chosen parts and prints the table. A part that fails does not stop the others.
pub(crate) fn run(options: &Options) -> Result<()> {
    let folder = &Folder::claim(&options.folder)?;
    let (report, mut failed) = (&mut Report::default(), Vec::new());
    let mut note = |name: &str, outcome: Result<()>| {
        if let Err(error) = outcome {
            eprintln!("error: {name}: {error:#}");
            failed.push(name.to_owned());
        }
    };
    if options.has(Part::Quiet) || options.has(Part::Noisy) {
        let is_chosen = |kind: &&Kind| options.kinds.is_empty() || options.kinds.contains(kind);
        for &kind in Kind::value_variants().iter().filter(is_chosen) {
            note(
                &kind.name(),
                neighbours::measure(kind, options, folder, report),
            );
        }
    }
    if options.has(Part::Zones) {
        note("zones", zones::measure(options, folder, report));
    }
    if options.has(Part::Files) {
        note("files", scale::files(options, folder, report));
    }
    if options.has(Part::History) {
        note("history", scale::history(options, folder, report));
    }
    println!("{}", report.table());
    let logs = folder.path.display();
    ensure!(
        failed.is_empty(),
        "these failed: {} (logs: {logs})",
        failed.join(", ")
    );
    Ok(())
}
