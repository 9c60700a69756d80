//! Measures the CPU time, memory, traffic and disk space that nodes use.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, Result};

use crate::cluster::{self, Cluster};
use crate::enclosure;

/// Returns one of the numbers that follow `label` in a file about a node's process.
fn number(cluster: &Cluster, node: usize, file: &str, label: &str, index: usize) -> Result<f64> {
    let path = format!("{}/{}/{file}", enclosure::PROC, cluster.process_id(node)?);
    let text = std::fs::read_to_string(&path).with_context(|| format!("n{node} has exited"))?;
    let word = text
        .rsplit_once(label)
        .and_then(|(_, rest)| rest.split_whitespace().nth(index));
    Ok(word
        .with_context(|| format!("{path} of n{node} has no `{label}`"))?
        .parse()?)
}

pub(crate) fn cpu_seconds(cluster: &Cluster, node: usize) -> Result<f64> {
    let ticks = |index| number(cluster, node, "stat", ")", index);
    Ok((ticks(11)? + ticks(12)?) / 100.0)
}

pub(crate) fn memory_kib(cluster: &Cluster, node: usize) -> Result<f64> {
    number(cluster, node, "status", "RssAnon:", 0)
}

pub(crate) fn bytes_sent(cluster: &Cluster, node: usize) -> Result<f64> {
    number(cluster, node, "net/dev", "eth0:", 8)
}

pub(crate) fn packets_sent(cluster: &Cluster, node: usize) -> Result<f64> {
    number(cluster, node, "net/dev", "eth0:", 9)
}

/// Returns the number of zones in whose folders a node has a file open.
pub(crate) fn open_zones(cluster: &Cluster, node: usize) -> Result<f64> {
    let path = format!("{}/{}/fd", enclosure::PROC, cluster.process_id(node)?);
    let descriptors = std::fs::read_dir(path).with_context(|| format!("n{node} has exited"))?;
    let folder = cluster::data(node).join("zones");
    let zones = descriptors.flatten().filter_map(|descriptor| {
        let file = descriptor.path().read_link().ok()?;
        Some(file.strip_prefix(&folder).ok()?.iter().next()?.to_owned())
    });
    Ok(zones.collect::<BTreeSet<_>>().len() as f64)
}

pub(crate) fn of_each(
    cluster: &Cluster,
    measure: fn(&Cluster, usize) -> Result<f64>,
) -> Result<Vec<f64>> {
    cluster.nodes().map(|node| measure(cluster, node)).collect()
}

pub(crate) fn mean(values: &[f64]) -> f64 {
    values.iter().sum::<f64>() / values.len() as f64
}

/// Returns the allocated bytes in each zone's folder on a node.
pub(crate) fn zone_bytes(node: usize) -> BTreeMap<OsString, f64> {
    let zones = cluster::data(node)
        .join("zones")
        .read_dir()
        .into_iter()
        .flatten()
        .flatten();
    zones
        .map(|zone| (zone.file_name(), allocated(&zone.path()) as f64))
        .collect()
}

/// A file that the node deletes meanwhile counts as empty.
fn allocated(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|it| allocated(&it.path())).sum(),
        Err(_) => path.metadata().map_or(0, |it| it.blocks() * 512),
    }
}
