//! Creates thousands of zones, no faster than the nodes close them again. An open zone needs about
//! 30 times the memory and the disk space of a closed one.

use std::ops::Range;
use std::time::Instant;

use anyhow::{Result, ensure};

use super::TIMEOUT_SECONDS;
use crate::api::Api;
use crate::cluster::Cluster;
use crate::shell::{concurrently, patiently, within};
use crate::usage;

const CLIENTS: usize = 10;
const BATCH: usize = 100;
/// The next batch waits while a node has more zones open.
const OPEN_MAX: f64 = 400.0;
const REPORT_EVERY: usize = 500;

/// Creates zones that each have one small file, and waits until they are closed.
pub(super) fn create(cluster: &Cluster, numbers: Range<usize>) -> Result<()> {
    let begin = Instant::now();
    for first in numbers.clone().step_by(BATCH) {
        let end = numbers.end.min(first + BATCH);
        concurrently(CLIENTS, &|client| {
            let mut admin = Api::new(cluster.key(), TIMEOUT_SECONDS);
            for number in (first + client..end).step_by(CLIENTS) {
                create_one(&mut admin, cluster.first(), &format!("z{number}"))?;
            }
            Ok(0.0)
        })?;
        let open = wait_for_closing(cluster, OPEN_MAX)?;
        if end.is_multiple_of(REPORT_EVERY) {
            println!(
                "{end} zones after {:.0?}; the nodes have {open:?} open",
                begin.elapsed()
            );
        }
    }
    if let Err(error) = wait_for_closing(cluster, 0.0) {
        println!("the measurement includes open zones: {error:#}");
    }
    Ok(())
}

/// An overloaded node may fail a request, which is reported and repeated.
fn create_one(admin: &mut Api, node: usize, name: &str) -> Result<()> {
    let report = |error: &anyhow::Error| println!("{name}: {error:#}");
    let key = patiently(|| admin.create_zone(node, name).inspect_err(report))?;
    let mut owner = Api::new(&key, TIMEOUT_SECONDS);
    patiently(|| owner.write(node, "first", b"text").inspect_err(report))
}

/// Returns how many zones each node has open, once none has more than `most`.
fn wait_for_closing(cluster: &Cluster, most: f64) -> Result<Vec<f64>> {
    within(TIMEOUT_SECONDS.into(), &mut || {
        let open = usage::of_each(cluster, usage::open_zones)?;
        ensure!(
            open.iter().all(|it| *it <= most),
            "the nodes still have {open:?} zones open"
        );
        Ok(open)
    })
}
