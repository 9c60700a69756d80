//! Measures one tree that is split into many zones, and whose clients have a key of the root zone.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use anyhow::{Context, Result};
use serde_json::json;

use super::{
    BUSY_ZONES, Bench, ROUNDS, at_leaders, compare, flood, median, on_disk, throttle, warm_rate,
};
use crate::cluster::{Cluster, Setup};
use crate::load::{Zone, noise};
use crate::shell::{concurrently, pause};
use crate::usage::{self, mean};

const SNAPSHOT_ZONES: usize = 100;
const WARM_UP_SECONDS: u64 = 10;

impl Bench<'_> {
    pub(super) fn tree(&mut self) -> Result<()> {
        let (six, three) = (self.tree_rate(6)?, self.tree_rate(3)?);
        compare(
            "writes/s through mounts, 6 Raft nodes against 3",
            [six, three],
            ">= 1.8",
        );
        Ok(())
    }

    /// Returns the write rate of clients that have followed `x-nexus-leader` to their zones.
    fn tree_rate(&mut self, nodes: usize) -> Result<f64> {
        // A node that is held to its share sends heartbeats late.
        let settings = vec![("NEXUS_CLUSTER_ELECTION_TIMEOUT", "3s".to_owned())];
        let cluster = self.start(
            Setup {
                settings,
                ..Setup::default()
            },
            nodes,
        )?;
        let zones = split_off(&cluster, BUSY_ZONES)?;
        let (clients, seconds) = (at_leaders(&cluster, &zones)?, self.options.seconds);
        let root = cluster
            .leader("root")
            .context("the root zone has no leader")?;
        flood(&clients, WARM_UP_SECONDS)?;
        // A limit would hide how much more the leader needs.
        let before = usage::of_each(&cluster, usage::cpu_seconds)?;
        flood(&clients, seconds)?;
        let after = usage::of_each(&cluster, usage::cpu_seconds)?;
        let used = Vec::from_iter(
            after
                .iter()
                .zip(before)
                .map(|(after, before)| after - before),
        );
        let what =
            format!("CPU seconds of the root zone's leader against the mean of {nodes} nodes");
        compare(&what, [used[root - cluster.first()], mean(&used)], "<= 1.2");
        throttle::run(cluster, self.options.share, &|| {
            warm_rate(&clients, seconds)
        })
    }

    pub(super) fn snapshot(&mut self) -> Result<()> {
        let cluster = self.start(on_disk(false), 3)?;
        let zones = split_off(&cluster, SNAPSHOT_ZONES)?;
        for writers in [1, 10] {
            let busy = Vec::from_iter(
                zones
                    .iter()
                    .skip(SNAPSHOT_ZONES / writers / 2)
                    .step_by(SNAPSHOT_ZONES / writers),
            );
            let mut times = [[0.0; ROUNDS]; 2];
            for round in 0..ROUNDS {
                let snapshot = || {
                    cluster
                        .api()
                        .post(cluster.first(), "snapshots", &json!({"path": "/"}))
                        .map(drop)
                };
                let usual = write_times(&cluster, &busy, mean, &|| {
                    pause(2000);
                    Ok(())
                })?;
                let longest = write_times(
                    &cluster,
                    &busy,
                    |all| all.iter().copied().fold(0.0, f64::max),
                    &snapshot,
                )?;
                for (times, time) in times.iter_mut().zip([longest, usual]) {
                    times[round] = time;
                }
            }
            let what = format!(
                "ms of a writer's longest write during a snapshot of {SNAPSHOT_ZONES} zones against a usual one, {writers} at a time"
            );
            compare(&what, times.map(median), "< 10");
        }
        cluster.destroy()
    }
}

/// Splits directories off the root zone, and waits until the zones have spread.
fn split_off(cluster: &Cluster, count: usize) -> Result<Vec<Zone>> {
    let (mut api, node) = (cluster.api(), cluster.first());
    let split = |number| {
        let name = format!("z{number}");
        let directory = json!({"path": format!("/{name}")});
        api.post(node, "mkdir", &directory)?;
        api.post(node, "mounts/split", &directory)?;
        let mut zone = Zone::new(name, cluster.key.clone());
        zone.directory = format!("{}/", zone.name);
        Ok(zone)
    };
    let zones = (0..count).map(split).collect::<Result<_>>()?;
    cluster.wait_until_spread().map(|()| zones)
}

/// Has one client write in each zone during `work`. Returns the mean of the `summary` of each client's
/// write times, in milliseconds.
fn write_times(
    cluster: &Cluster,
    zones: &[&Zone],
    summary: fn(&[f64]) -> f64,
    work: &(dyn Fn() -> Result<()> + Sync),
) -> Result<f64> {
    let (placement, is_done) = (cluster.placement()?, AtomicBool::new(false));
    let times = concurrently(zones.len() + 1, &|client| {
        let Some(zone) = zones.get(client) else {
            let done = work();
            is_done.store(true, Ordering::Relaxed);
            return done.map(|()| 0.0);
        };
        let node = placement
            .leader(&zone.name)
            .context("a zone has no leader")?;
        let (mut api, mut times) = (cluster.api(), Vec::new());
        while times.is_empty() || !is_done.load(Ordering::Relaxed) {
            let (content, begin) = (noise(4096)?, Instant::now());
            api.write(node, &format!("{}f", zone.directory), &content)?;
            times.push(begin.elapsed().as_secs_f64() * 1e3);
        }
        Ok(summary(&times))
    })?;
    Ok(mean(&times[..zones.len()]))
}
