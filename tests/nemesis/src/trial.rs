//! Runs one trial: applies clients and faults for a given time, waits for the cluster to recover,
//! and then checks the history.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rand::Rng;

use crate::check::{self, Rule, Violation};
use crate::clients::{CLIENTS, Client, register};
use crate::cluster::Cluster;
use crate::door::{Door, Locking, Shared};
use crate::faults::Nemesis;
use crate::history::{Call, History, Outcome};
use crate::report;
use crate::shell::patiently;

const PATIENCE_MS: u64 = 10_000;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// How long to inject faults, in minutes. Fractions such as 0.5 are allowed.
    #[arg(long, value_parser = minutes)]
    minutes: Duration,
    /// The seed that determines the faults and their order. The default is random.
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    locking: Locking,
    /// Create a zone, and work in it instead of the root zone.
    #[arg(long, value_name = "NAME", num_args = 0..=1, default_missing_value = "nemesis")]
    zone: Option<String>,
    /// The folder in which a failed trial saves its history and the nodes' logs.
    #[arg(long, value_name = "FOLDER", default_value = "target/nemesis")]
    keep: PathBuf,
}

fn minutes(text: &str) -> Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse::<f64>()? * 60.0)?)
}

pub(crate) fn run(cluster: &mut Cluster, options: &Options) -> Result<ExitCode> {
    let seed = options.seed;
    let seed = seed.unwrap_or_else(|| rand::rng().random_range(0..1_000_000));
    let nodes = cluster.nodes();
    println!("seed {seed}, {} nodes, {CLIENTS} clients", nodes.end());
    let shared = Shared::new(&key(cluster, options)?, options.locking);
    let mut nemesis = Nemesis::new(cluster, &shared, seed);
    let mut history = History::default();

    let stop = AtomicBool::new(false);
    let rounds = std::thread::scope(|scope| {
        for number in 0..CLIENTS {
            let client = Client::new(&shared, *nodes.end(), seed, number);
            scope.spawn(|| client.work(&stop));
        }
        let rounds = rounds(&mut nemesis, &shared, options.minutes);
        stop.store(true, Ordering::Relaxed);
        rounds
    });
    let liveness = match rounds? {
        Ok(()) => last_look(&mut nemesis, &shared, &mut history),
        Err(error) => Err(error),
    };

    let record = shared.record();
    history.operations = record.operations.iter().map(|(_, one)| *one).collect();
    let mut verdict = check::all(&history);
    let troubles = liveness.err().map(|error| format!("{error:#}"));
    let troubles = troubles.iter().chain(&nemesis.tally.deaths);
    let troubles = troubles.map(|trouble| Violation::new(Rule::Liveness, trouble));
    verdict.violations.extend(troubles);
    report::print(&history, &record, &nemesis.tally, &verdict);
    if !verdict.violations.is_empty() {
        let (folder, tally) = (options.keep.join(format!("seed-{seed}")), &nemesis.tally);
        report::keep(&folder, nodes, &history, &record, tally, &verdict)?;
    }
    if options.locking.no_fence {
        let is_lost = |violation: &Violation| violation.rule == Rule::LostUpdate;
        let has_found = verdict.violations.iter().any(is_lost);
        ensure!(has_found, "the control has found no lost update");
        println!("the control has found lost updates, as it must");
    }
    Ok(ExitCode::from(u8::from(!verdict.violations.is_empty())))
}

/// The key for the zone to work in.
fn key(cluster: &Cluster, options: &Options) -> Result<String> {
    let Some(zone) = &options.zone else {
        return Ok(cluster.key().to_owned());
    };
    let root = Shared::new(cluster.key(), options.locking);
    let key = Door::new(&root, 1, PATIENCE_MS).create_zone(zone);
    key.with_context(|| format!("could not create the zone {zone}"))
}

/// The outer error is this program's, the inner one that of a cluster that does not recover.
fn rounds(nemesis: &mut Nemesis<'_>, shared: &Shared, time: Duration) -> Result<Result<()>> {
    let begin = Instant::now();
    while begin.elapsed() < time {
        nemesis.round()?;
        let healed = Instant::now();
        if let Err(error) = every_node_serves(nemesis, shared) {
            return Ok(Err(error));
        }
        let longest = &mut nemesis.tally.longest_recovery;
        *longest = healed.elapsed().max(*longest);
    }
    Ok(Ok(()))
}

fn every_node_serves(nemesis: &mut Nemesis<'_>, shared: &Shared) -> Result<()> {
    nemesis.cluster.nodes().try_for_each(|node| {
        patiently(|| {
            nemesis.restart()?;
            let write = Call::Write(shared.new_value(0));
            match Door::new(shared, node, 2000).call(register(shared, 0), write) {
                Outcome::Committed(_) => Ok(()),
                outcome => bail!("healed, but n{node} takes no write: {outcome:?}"),
            }
        })
    })
}

/// Demands that all nodes catch up, and reads every file with all its versions.
fn last_look(nemesis: &mut Nemesis<'_>, shared: &Shared, history: &mut History) -> Result<()> {
    patiently(|| {
        nemesis.restart()?;
        nemesis.cluster.all_are_up_to_date()
    })?;
    let (keys, contents) = {
        let record = shared.record();
        let keys = record.operations.iter().map(|(_, one)| one.key);
        (keys.collect::<BTreeSet<u64>>(), record.contents())
    };
    for (key, node) in keys.into_iter().zip(nemesis.cluster.nodes().cycle()) {
        let versions = patiently(|| {
            let mut door = Door::new(shared, node, PATIENCE_MS);
            let outcome = door.call(key, Call::Read);
            ensure!(matches!(outcome, Outcome::Saw(_)), "{outcome:?}");
            door.versions(key, &contents)
        });
        let versions = versions.with_context(|| format!("n{node} does not read k{key}"))?;
        history.stored.insert(key, versions);
    }
    nemesis.restart()
}
