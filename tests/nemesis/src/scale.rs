//! Measures how a cluster's capacity grows with its nodes and zones. Each result and its baseline
//! are measured in the same run, on new clusters.

mod idle_zones;
mod throttle;
mod tree;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use rand::Rng;

use crate::api::Api;
use crate::cluster::{Cluster, Setup};
use crate::enclosure;
use crate::load::{Zone, create_zones, noise};
use crate::servers::{self, Mode, Servers};
use crate::shell::{concurrently, patiently, pause};
use crate::usage::{self, mean};

const ROUNDS: usize = 3;
const BUSY_ZONES: usize = 24;
const CLIENTS_PER_ZONE: usize = 4;
const TIMEOUT_SECONDS: u32 = 120;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    /// The write rate of 6 Raft nodes against 3.
    Raft,
    /// The same through mounts with a key of the root zone, and the CPU time of that zone's leader.
    Tree,
    /// How long a snapshot of 100 zones pauses their writers.
    Snapshot,
    /// The write rate of 3 nodes on PostgreSQL against 1.
    Database,
    /// One zone with 100 clients, on PostgreSQL against redb.
    OneZone,
    /// Streaming into a cluster with a bucket, against a single node with that bucket.
    Stream,
    /// The failover of 100 zones against that of one.
    Failover,
    /// CPU time and traffic with many idle zones against 100.
    Idle,
    /// CPU time per write, and memory and disk space per open zone.
    Cost,
}

#[derive(clap::Args)]
pub(crate) struct Options {
    /// Measure only these parts, separated by commas.
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    only: Vec<Part>,
    /// How long each rate is measured.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// The percentage of a core that each node gets in the parts raft, tree and database.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(2..=100))]
    share: u32,
    /// The size of each streamed file.
    #[arg(long, default_value_t = 128)]
    stream_mib: usize,
    /// The larger number of idle zones, including the root zone.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u16).range(101..=10_000))]
    idle_zones: u16,
    /// How many seconds pass between the closing of the idle zones and their measurement.
    #[arg(long, default_value_t = 15)]
    settle: u64,
}

impl Options {
    fn wants(&self, part: Part) -> bool {
        self.only.is_empty() || self.only.contains(&part)
    }

    pub(crate) fn needs_servers(&self) -> bool {
        self.wants(Part::Database) || self.wants(Part::OneZone) || self.wants(Part::Stream)
    }
}

struct Bench<'a> {
    program: &'a Path,
    servers: Option<&'a Servers>,
    options: &'a Options,
    /// The number of nodes started so far. No address is used twice.
    started: usize,
}

pub(crate) fn run(program: &Path, servers: Option<&Servers>, options: &Options) -> Result<()> {
    let mut bench = Bench {
        program,
        servers,
        options,
        started: 0,
    };
    for part in Part::value_variants()
        .iter()
        .filter(|it| options.wants(**it))
    {
        match part {
            Part::Raft => {
                let rates = [
                    bench.write_rate(Setup::default(), 6)?,
                    bench.write_rate(Setup::default(), 3)?,
                ];
                compare("writes/s of 6 Raft nodes against 3", rates, ">= 1.7");
            }
            Part::Database => {
                let rates = [
                    bench.write_rate(bench.database()?, 3)?,
                    bench.write_rate(bench.database()?, 1)?,
                ];
                compare("writes/s of 3 database nodes against 1", rates, ">= 2.2");
            }
            Part::OneZone => {
                let rates = [
                    bench.one_zone(bench.database()?)?,
                    bench.one_zone(on_disk(true))?,
                ];
                compare(
                    "writes/s of 100 clients in one zone, PostgreSQL against redb",
                    rates,
                    ">= 0.7",
                );
            }
            Part::Tree => bench.tree()?,
            Part::Snapshot => bench.snapshot()?,
            Part::Stream => bench.stream()?,
            Part::Failover => bench.failover()?,
            Part::Idle => bench.idle()?,
            Part::Cost => bench.cost()?,
        }
    }
    Ok(())
}

fn compare(what: &str, [result, baseline]: [f64; 2], aim: &str) {
    println!(
        "{what}: {result:.1} / {baseline:.1} = {:.2} (aim: {aim})",
        result / baseline
    );
}

fn median(mut values: [f64; ROUNDS]) -> f64 {
    values.sort_by(f64::total_cmp);
    values[ROUNDS / 2]
}

fn on_disk(standalone: bool) -> Setup {
    Setup {
        standalone,
        on_disk: true,
        ..Setup::default()
    }
}

impl Bench<'_> {
    fn start(&mut self, mut setup: Setup, nodes: usize) -> Result<Cluster> {
        setup.program = self.program.to_owned();
        self.started += nodes;
        Cluster::found(setup, self.started - nodes + 1..=self.started)
    }

    fn database(&self) -> Result<Setup> {
        let servers = self.servers.context("PostgreSQL is not running")?;
        let settings = servers.new_database(&format!("scale{}", self.started))?;
        Ok(Setup {
            mode: Some(Mode::Database),
            settings,
            ..on_disk(false)
        })
    }

    fn write_rate(&mut self, setup: Setup, nodes: usize) -> Result<f64> {
        let cluster = self.start(setup, nodes)?;
        let zones = create_zones(&cluster, 0..BUSY_ZONES)?;
        cluster.wait_until_spread()?;
        let (clients, seconds) = (at_leaders(&cluster, &zones)?, self.options.seconds);
        throttle::run(cluster, self.options.share, &|| {
            warm_rate(&clients, seconds)
        })
    }

    fn one_zone(&mut self, setup: Setup) -> Result<f64> {
        let cluster = self.start(setup, 1)?;
        let zones = create_zones(&cluster, 0..1)?;
        let rate = warm_rate(&[(&zones[0], cluster.first()); 100], self.options.seconds)?;
        cluster.destroy().map(|()| rate)
    }

    fn stream(&mut self) -> Result<()> {
        let (mut subjects, mib) = (Vec::new(), self.options.stream_mib);
        for nodes in [3, 1] {
            let mut settings = servers::bucket(&format!("stream{nodes}"));
            // The default differs between a cluster and a single node.
            settings.push(("NEXUS_CONTENT_COMPRESSION", "lz4".to_owned()));
            let cluster = self.start(
                Setup {
                    settings,
                    ..on_disk(nodes == 1)
                },
                nodes,
            )?;
            let zone = create_zones(&cluster, 0..1)?.remove(0);
            if nodes > 1 {
                pin(&cluster, &zone, cluster.first())?;
            }
            subjects.push((cluster, Api::new(&zone.key, TIMEOUT_SECONDS)));
        }
        let mut rates = [[0.0; ROUNDS]; 2];
        for round in 0..ROUNDS {
            for ((cluster, api), rates) in subjects.iter_mut().zip(&mut rates) {
                let (content, begin) = (noise(mib << 20)?, Instant::now());
                api.write(cluster.first(), &format!("large{round}"), &content)?;
                rates[round] = mib as f64 / begin.elapsed().as_secs_f64();
            }
        }
        compare(
            "MiB/s into a bucket, 3 nodes against a single node",
            rates.map(median),
            ">= 0.9",
        );
        subjects
            .into_iter()
            .try_for_each(|(cluster, _)| cluster.destroy())
    }

    fn failover(&mut self) -> Result<()> {
        let mut cluster = self.start(Setup::default(), 3)?;
        let (mut zones, mut times) = (Vec::new(), [[0.0; ROUNDS]; 2]);
        for (count, times) in [1, 100].into_iter().zip(times.iter_mut().rev()) {
            zones.extend(create_zones(&cluster, zones.len()..count)?);
            for time in times {
                *time = kill_leader(&mut cluster, &zones)?;
            }
        }
        compare(
            "ms from a kill until all zones take writes, 100 leaders against 1",
            times.map(median),
            "<= 2",
        );
        cluster.destroy()
    }

    fn idle(&mut self) -> Result<()> {
        let settings = vec![("NEXUS_CLUSTER_ZONE_IDLE", "2s".to_owned())];
        let cluster = self.start(
            Setup {
                settings,
                ..on_disk(false)
            },
            3,
        )?;
        let (many, seconds) = (usize::from(self.options.idle_zones), self.options.seconds);
        let counters = || -> Result<[f64; 3]> {
            let of = |measure| usage::of_each(&cluster, measure).map(|all| mean(&all));
            Ok([
                of(usage::cpu_seconds)? * 1e3,
                of(usage::packets_sent)?,
                of(usage::bytes_sent)?,
            ])
        };
        let (mut rates, mut sizes) = (Vec::new(), Vec::new());
        for numbers in [1..100, 100..many] {
            let disk = rustix::fs::statvfs(enclosure::FOLDER)?;
            let free = (disk.f_bavail * disk.f_frsize) as f64 / 1e9;
            let needed =
                3.0 * size(&cluster)?[1] * 1024e-9 * numbers.len() as f64 / numbers.start as f64;
            ensure!(
                needed < 0.8 * free,
                "{many} zones need about {needed:.0} GB, and {free:.0} GB are free; lower --idle-zones"
            );
            idle_zones::create(&cluster, numbers)?;
            pause(self.options.settle * 1000);
            let before = counters()?;
            pause(seconds * 1000);
            let after = counters()?;
            rates.push([0, 1, 2].map(|it| (after[it] - before[it]) / seconds as f64));
            sizes.push(size(&cluster)?);
        }
        for (index, unit) in ["CPU ms", "packets", "bytes"].into_iter().enumerate() {
            let what = format!("{unit}/s of a node, {many} idle zones against 100");
            compare(&what, [rates[1][index], rates[0][index]], "about 1");
        }
        show_growth("an idle zone", sizes[0], sizes[1], many - 100);
        cluster.destroy()
    }

    fn cost(&mut self) -> Result<()> {
        let settings = vec![("NEXUS_CLUSTER_ZONE_IDLE", "1h".to_owned())];
        let cluster = self.start(
            Setup {
                settings,
                ..on_disk(false)
            },
            3,
        )?;
        let (zones, empty) = (create_zones(&cluster, 0..3)?, size(&cluster)?);
        create_zones(&cluster, 3..3 + BUSY_ZONES)?;
        let leader = cluster.first() + 1;
        cluster.wait_until_spread()?;
        show_growth("an open zone", empty, size(&cluster)?, BUSY_ZONES);
        pin(&cluster, &zones[0], leader)?;
        for clients in [1, 100] {
            let before = usage::of_each(&cluster, usage::cpu_seconds)?;
            let writes = flood(&vec![(&zones[0], leader); clients], self.options.seconds)?;
            let after = usage::of_each(&cluster, usage::cpu_seconds)?;
            let [leader, follower] = [1, 2].map(|it| (after[it] - before[it]) * 1e6 / writes);
            println!(
                "CPU time per write, {clients} at a time: leader {leader:.0} µs, follower {follower:.0} µs"
            );
        }
        cluster.destroy()
    }
}

/// Returns the memory and the zones' disk space of an average node, in KiB.
fn size(cluster: &Cluster) -> Result<[f64; 2]> {
    let disk = usage::of_each(cluster, |_, node| {
        Ok(usage::zone_bytes(node).values().sum())
    })?;
    Ok([
        mean(&usage::of_each(cluster, usage::memory_kib)?),
        mean(&disk) / 1024.0,
    ])
}

fn show_growth(what: &str, before: [f64; 2], after: [f64; 2], zones: usize) {
    let [memory, disk] = [0, 1].map(|it| (after[it] - before[it]) / zones as f64);
    println!("a replica of {what} with one file: {memory:.0} KiB of memory, {disk:.0} KiB on disk");
}

/// Returns the clients of some zones, each with its zone's leader, which is pinned to that node.
fn at_leaders<'a>(cluster: &Cluster, zones: &'a [Zone]) -> Result<Vec<(&'a Zone, usize)>> {
    let (placement, mut clients) = (cluster.placement()?, Vec::new());
    for zone in zones {
        let leader = placement
            .leader(&zone.name)
            .context("a zone has no leader")?;
        pin(cluster, zone, leader)?;
        clients.extend([(zone, leader); CLIENTS_PER_ZONE]);
    }
    Ok(clients)
}

fn pin(cluster: &Cluster, zone: &Zone, leader: usize) -> Result<()> {
    patiently(|| {
        cluster
            .api()
            .move_zone(cluster.first(), &zone.name, Some(leader))
    })
}

/// Has each client create files of 4 KiB in its zone at its node, and returns how many they created.
/// An overloaded node may fail some writes, which are reported and not counted.
fn flood(clients: &[(&Zone, usize)], seconds: u64) -> Result<f64> {
    let end = Instant::now() + Duration::from_secs(seconds);
    let (failed, errors) = std::sync::mpsc::channel();
    let counts = concurrently(clients.len(), &|client| {
        let ((zone, node), prefix) = (clients[client], rand::rng().random::<u64>());
        let (mut api, mut content) = (Api::new(&zone.key, TIMEOUT_SECONDS), noise(4096)?);
        let mut created = 0.0;
        for number in (0_u32..).take_while(|_| Instant::now() < end) {
            content[..4].copy_from_slice(&number.to_le_bytes());
            if let Err(error) = api.write(
                node,
                &format!("{}{prefix:x}-{number}", zone.directory),
                &content,
            ) {
                failed.send(error)?;
                pause(50);
            } else {
                created += 1.0;
            }
        }
        Ok(created)
    })?;
    let created = counts.iter().sum();
    if let Ok(first) = errors.try_recv() {
        ensure!(created > 0.0, first);
        let count = 1 + errors.try_iter().count();
        println!("{created} writes succeeded and {count} failed, the first with: {first:#}");
    }
    Ok(created)
}

/// Returns the writes per second after a warm-up.
fn warm_rate(clients: &[(&Zone, usize)], seconds: u64) -> Result<f64> {
    flood(clients, 2)?;
    let begin = Instant::now();
    Ok(flood(clients, seconds)? / begin.elapsed().as_secs_f64())
}

/// Kills a node that leads all `zones` but not the root zone, and returns the milliseconds until
/// each has taken a write. It then restarts the node.
fn kill_leader(cluster: &mut Cluster, zones: &[Zone]) -> Result<f64> {
    let root = cluster
        .leader("root")
        .context("the root zone has no leader")?;
    let victim = cluster.other_than(root);
    for zones in zones.chunks(10) {
        concurrently(zones.len(), &|it| {
            pin(cluster, &zones[it], victim).map(|()| 0.0)
        })?;
    }
    let write_to_all = |begin: Instant| {
        concurrently(zones.len(), &|zone| {
            let mut api = Api::new(&zones[zone].key, TIMEOUT_SECONDS);
            while let Err(error) = api.write(root, "again", &noise(16)?) {
                ensure!(begin.elapsed().as_secs() < TIMEOUT_SECONDS.into(), error);
                pause(50);
            }
            Ok(begin.elapsed().as_secs_f64() * 1e3)
        })
    };
    write_to_all(Instant::now())?;
    let placement = cluster.placement()?;
    let leads_all = zones
        .iter()
        .all(|it| placement.leader(&it.name) == Some(victim));
    ensure!(
        leads_all && cluster.leader("root") == Some(root),
        "a leader changed before the kill; the machine may be overloaded"
    );
    let begin = Instant::now();
    cluster.kill(victim)?;
    let times = write_to_all(begin)?;
    cluster.start(victim)?;
    patiently(|| cluster.is_ready(victim))?;
    Ok(times.into_iter().fold(0.0, f64::max))
}
