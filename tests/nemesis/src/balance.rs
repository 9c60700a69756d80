//! Checks that busy zones are spread evenly, and that a new node takes its share without a client error.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use anyhow::{Result, ensure};

use crate::cluster::{Cluster, Setup};
use crate::load::{Load, create_zones};
use crate::shell::pause;
use crate::usage;

const BYTES_MAX_PERCENT: f64 = 60.0;
const WORK_MAX: f64 = 1.3;

#[derive(clap::Args)]
pub(crate) struct Options {
    /// The number of zones.
    #[arg(long, default_value_t = 60)]
    zones: usize,
    /// The requests per second in each zone.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
    /// How long each of the two measurements takes.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
}

/// Returns whether all checks passed.
pub(crate) fn run(setup: Setup, nodes: usize, options: &Options) -> Result<bool> {
    let mut cluster = Cluster::found(setup, 1..=nodes)?;
    let mut zones = create_zones(&cluster, 0..options.zones)?;
    let (load, mut is_even) = (Load::new(nodes, options.rate, false), true);
    let is_right = load.during(&mut zones, &mut || {
        is_even &= measure(&cluster, &load, options.seconds)?;
        println!("adding n{}", nodes + 1);
        cluster.grow()?;
        load.nodes.store(nodes + 1, Relaxed);
        is_even &= measure(&cluster, &load, options.seconds)?;
        Ok(())
    })?;
    Ok(is_right && is_even)
}

/// Prints each node's share once the zones have spread, and returns whether all are within the limits.
fn measure(cluster: &Cluster, load: &Load, seconds: u64) -> Result<bool> {
    let begin = Instant::now();
    cluster.wait_until_spread()?;
    println!("the zones have spread after {:.0?}", begin.elapsed());
    let (before, requests) = (
        usage::of_each(cluster, usage::cpu_seconds)?,
        load.requests.load(Relaxed),
    );
    pause(seconds * 1000);
    let after = usage::of_each(cluster, usage::cpu_seconds)?;
    let rate = (load.requests.load(Relaxed) - requests) / seconds;
    let cpu = Vec::from_iter(
        after
            .iter()
            .zip(before)
            .map(|(after, before)| after - before),
    );

    let stored = Vec::from_iter(cluster.nodes().map(usage::zone_bytes));
    let mut copies = BTreeMap::<_, Vec<f64>>::new();
    for (zone, bytes) in stored.iter().flatten().filter(|(_, bytes)| **bytes > 0.0) {
        copies.entry(zone).or_default().push(*bytes);
    }
    let total: f64 = copies.values().map(|sizes| usage::mean(sizes)).sum();
    ensure!(
        total > 0.0 || !cluster.uses_raft(),
        "no node has anything in zones/"
    );
    println!(
        "{rate} requests/s; one copy of each zone takes {:.1} MB",
        total / 1e6
    );
    println!("node  leads  replicas    bytes      CPU  of the mean");
    let (placement, mut is_even) = (cluster.placement()?, true);
    for ((node, zones), time) in cluster.nodes().zip(&stored).zip(&cpu) {
        let entry = placement.node(node)?;
        let [leads, replicas] = ["leads", "replicas"].map(|field| entry[field].to_string());
        let bytes = 100.0 * zones.values().sum::<f64>() / total.max(1.0);
        let work = time / usage::mean(&cpu);
        println!("n{node:<3}{leads:>7}{replicas:>10}{bytes:>7.1} %{time:>7.2} s{work:>12.2}x");
        is_even &= bytes <= BYTES_MAX_PERCENT && work <= WORK_MAX;
    }
    if !is_even {
        println!(
            "FAILED: a node has more than {BYTES_MAX_PERCENT} % of the bytes or {WORK_MAX}x the mean CPU time"
        );
    }
    Ok(is_even)
}
