//! Runs one trial: applies clients and faults for a given time, waits for the cluster to recover,
//! and then checks the history.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rand::Rng;

use crate::check::{self, Rule, Verdict, Violation};
use crate::clients::{self, Client, register};
use crate::cluster::Cluster;
use crate::door::Door;
use crate::faults::{Fault, Nemesis, Selection};
use crate::history::{Call, History, Outcome, Value};
use crate::report;
use crate::servers::{Mode, Servers};
use crate::shared::{Locking, Protocol, Shared, Zone};

const PATIENCE_MS: u64 = 10_000;

/// The number of zones whose recovery is checked concurrently.
const ZONES_AT_ONCE: usize = 25;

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
    /// The number of zones to work in. Nine clients contend in one zone, which changes after each
    /// round of faults, and three more use all zones.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    zones: u64,
    #[command(flatten)]
    selection: Selection,
    /// The folder in which a failed trial saves its history and the nodes' logs.
    #[arg(long, value_name = "FOLDER", default_value = "target/nemesis")]
    keep: PathBuf,
}

impl Options {
    pub(crate) fn faults(&self, mode: Option<Mode>) -> Result<Vec<Fault>> {
        self.selection
            .faults(mode, self.zones > 1 || self.zone.is_some())
    }
}

fn minutes(text: &str) -> Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse::<f64>()? * 60.0)?)
}

pub(crate) fn run(
    cluster: &mut Cluster,
    servers: Option<Servers>,
    faults: Vec<Fault>,
    options: &Options,
) -> Result<ExitCode> {
    let seed = options.seed;
    let seed = seed.unwrap_or_else(|| rand::rng().random_range(0..1_000_000));
    let nodes = cluster.nodes();
    let shared = Shared::new(zones(cluster, options)?, options.locking);
    let (clients, zones) = (clients::count(&shared), options.zones);
    println!(
        "seed {seed}, nodes: {}, zones: {zones}, clients: {clients}",
        nodes.end()
    );
    let mut nemesis = Nemesis::new(cluster, servers, &shared, faults, seed);
    let mut histories = Vec::from_iter(shared.zones.iter().map(|_| History::default()));

    let stop = AtomicBool::new(false);
    let rounds = std::thread::scope(|scope| {
        for number in 0..clients {
            let client = Client::new(&shared, *nodes.end(), seed, number);
            scope.spawn(|| client.work(&stop));
        }
        let rounds = rounds(&mut nemesis, &shared, options.minutes);
        stop.store(true, Ordering::Relaxed);
        rounds
    });
    let liveness = match rounds? {
        Ok(()) => last_look(&mut nemesis, &shared, &mut histories),
        Err(error) => Err(error),
    };

    let mut verdict = Verdict::default();
    for (zone, history) in shared.zones.iter().zip(&mut histories) {
        history.operations = zone.record().operations().collect();
        verdict.add(&zone.name, check::all(history));
    }
    if liveness.is_ok()
        && let Err(error) = nemesis.check_doctor()
    {
        verdict
            .violations
            .push(Violation::new(Rule::Diagnosis, format!("{error:#}")));
    }
    let troubles = liveness.err().map(|error| format!("{error:#}"));
    let troubles = troubles.iter().chain(&nemesis.tally.deaths);
    let troubles = troubles.map(|trouble| Violation::new(Rule::Liveness, trouble));
    verdict.violations.extend(troubles);
    report::print(&shared.zones, &nemesis.tally, &verdict);
    if !verdict.violations.is_empty() {
        let (folder, tally) = (options.keep.join(format!("seed-{seed}")), &nemesis.tally);
        report::keep(&folder, &shared.zones, &histories, tally, &verdict)?;
    }
    if options.locking.no_fence {
        let is_lost = |violation: &Violation| violation.rule == Rule::LostUpdate;
        let has_found = verdict.violations.iter().any(is_lost);
        ensure!(has_found, "the control has found no lost update");
        println!("the control has found lost updates, as it must");
    }
    Ok(ExitCode::from(u8::from(!verdict.violations.is_empty())))
}

/// Returns the zones to work in, and creates all of them except the root zone.
fn zones(cluster: &Cluster, options: &Options) -> Result<Vec<Zone>> {
    let mut api = cluster.api();
    let zone = |number| {
        let name = match (number, options.zone.as_deref()) {
            (0, None) => return Ok(Zone::new(0, "root", cluster.key())),
            (0, Some(name)) => name.to_owned(),
            (_, name) => format!("{}-{number}", name.unwrap_or("nemesis")),
        };
        let key = api.create_zone(1, &name);
        let key = key.with_context(|| format!("could not create the zone {name}"))?;
        Ok(Zone::new(number, &name, &key))
    };
    (0..options.zones).map(zone).collect()
}

/// The outer error is this program's, the inner one that of a cluster that does not recover.
fn rounds(nemesis: &mut Nemesis<'_>, shared: &Shared, time: Duration) -> Result<Result<()>> {
    let begin = Instant::now();
    while begin.elapsed() < time {
        nemesis.round()?;
        let healed = Instant::now();
        if let Err(error) = recover(nemesis, shared) {
            return Ok(Err(error));
        }
        let longest = &mut nemesis.tally.longest_recovery;
        *longest = healed.elapsed().max(*longest);
        shared.make_next_zone_busy();
    }
    Ok(Ok(()))
}

/// Requires that every node accepts a write in both protocols, and then every zone.
fn recover(nemesis: &mut Nemesis<'_>, shared: &Shared) -> Result<()> {
    nemesis.finish_changes()?;
    for node in nemesis.cluster.nodes() {
        nemesis.until(|_| {
            let zone = shared.busy_zone();
            let mut door = Door::new(shared, zone, node, 2000);
            for protocol in [Protocol::Rest, Protocol::Grpc] {
                door.move_to(node, protocol);
                let written = write(&mut door, zone.new_value(0));
                written
                    .with_context(|| format!("healed, but n{node} takes no {protocol:?} write"))?;
            }
            Ok(())
        })?;
    }
    for (turn, zones) in shared.zones.chunks(ZONES_AT_ONCE).enumerate() {
        nemesis.until(|cluster| write_blobs(shared, zones, node_in_turn(cluster, turn)))?;
    }
    Ok(())
}

/// Writes a blob in each zone, which shows that the zone can also use its object store.
fn write_blobs(shared: &Shared, zones: &[Zone], node: usize) -> Result<()> {
    let written = std::thread::scope(|scope| {
        let writes = Vec::from_iter(zones.iter().map(|zone| {
            let mut door = Door::new(shared, zone, node, PATIENCE_MS);
            scope.spawn(move || write(&mut door, zone.new_blob()))
        }));
        let mut writes = writes.into_iter();
        writes.try_for_each(|write| write.join().expect("a panic ends the program"))
    });
    written.with_context(|| format!("healed, but n{node} takes no blob"))
}

fn write(door: &mut Door<'_>, value: Value) -> Result<()> {
    match door.call(register(door.zone, 0), Call::Write(value)) {
        Outcome::Committed(_) => Ok(()),
        outcome => bail!("{outcome:?} in zone {}", door.zone.name),
    }
}

fn node_in_turn(cluster: &Cluster, turn: usize) -> usize {
    cluster.first() + turn % cluster.nodes().count()
}

/// Requires that all nodes catch up, and reads every file with all its versions.
fn last_look(nemesis: &mut Nemesis<'_>, shared: &Shared, histories: &mut [History]) -> Result<()> {
    if nemesis.cluster.uses_raft() {
        nemesis.until(|cluster| cluster.all_are_up_to_date())?;
    }
    let mut turns = 0..;
    for (zone, history) in shared.zones.iter().zip(histories) {
        let keys = BTreeSet::from_iter(zone.record().operations().map(|one| one.key));
        let contents = zone.record().contents();
        for (key, turn) in keys.into_iter().zip(&mut turns) {
            let versions = nemesis.until(|cluster| {
                let node = node_in_turn(cluster, turn);
                let failed = || format!("n{node} does not read k{key} in {}", zone.name);
                let mut door = Door::new(shared, zone, node, PATIENCE_MS);
                let outcome = door.call(key, Call::Read);
                ensure!(
                    matches!(outcome, Outcome::Saw(_)),
                    "{}: {outcome:?}",
                    failed()
                );
                door.versions(key, &contents).with_context(failed)
            })?;
            history.stored.insert(key, versions);
        }
    }
    nemesis.restart()
}
