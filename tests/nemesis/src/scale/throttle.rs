//! Holds each node to a share of one core, so that one machine can stand in for several.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::Result;
use rustix::process::Signal;

use crate::cluster::Cluster;
use crate::shell::pause;
use crate::usage;

const PERIOD_MICROSECONDS: u32 = 50_000;

/// Runs `work` while each node is limited to `percent` of a core, and then destroys the cluster.
pub(super) fn run(
    cluster: Cluster,
    percent: u32,
    work: &(dyn Fn() -> Result<f64> + Sync),
) -> Result<f64> {
    let mut groups = Vec::new();
    let limited = cluster
        .nodes()
        .try_for_each(|node| limit(&cluster, node, percent, &mut groups));
    let result = match limited {
        Ok(()) => work(),
        Err(error) => {
            println!("could not use cgroups ({error:#}), so SIGSTOP limits the nodes");
            std::thread::scope(|scope| {
                let work = scope.spawn(work);
                duty_cycle(&cluster, percent, &|| work.is_finished())?;
                work.join().expect("a panic ends the program")
            })
        }
    };
    cluster.destroy()?;
    groups.iter().try_for_each(fs::remove_dir)?;
    result
}

/// Moves a node into a cgroup of its own. An empty group that an interrupted run left is reused.
fn limit(cluster: &Cluster, node: usize, percent: u32, groups: &mut Vec<PathBuf>) -> Result<()> {
    let is_version_1 = Path::new("/sys/fs/cgroup/cpu/cpu.cfs_quota_us").exists();
    let controller = if is_version_1 { "cpu/" } else { "" };
    let group = PathBuf::from(format!("/sys/fs/cgroup/{controller}nexus-nemesis-n{node}"));
    fs::create_dir_all(&group)?;
    groups.push(group.clone());
    let set = |name: &str, value: String| {
        // Only a real cgroup already has the file.
        fs::metadata(group.join(name)).and_then(|_| fs::write(group.join(name), value))
    };
    let quota = PERIOD_MICROSECONDS * percent / 100;
    if is_version_1 {
        set("cpu.cfs_period_us", PERIOD_MICROSECONDS.to_string())?;
        set("cpu.cfs_quota_us", quota.to_string())?;
    } else {
        set("cpu.max", format!("{quota} {PERIOD_MICROSECONDS}"))?;
    }
    Ok(set("cgroup.procs", cluster.process_id(node)?.to_string())?)
}

/// Stops each node for as long as it has used more than its share.
fn duty_cycle(cluster: &Cluster, percent: u32, is_done: &dyn Fn() -> bool) -> Result<()> {
    let (before, begin) = (usage::of_each(cluster, usage::cpu_seconds)?, Instant::now());
    while !is_done() {
        let allowed = begin.elapsed().as_secs_f64() * f64::from(percent) / 100.0;
        for (node, before) in cluster.nodes().zip(&before) {
            let is_over = usage::cpu_seconds(cluster, node)? - before > allowed;
            cluster.signal(node, if is_over { Signal::STOP } else { Signal::CONT })?;
        }
        pause(5);
    }
    Ok(())
}
