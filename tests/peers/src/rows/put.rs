//! Measures durable writes of 4 KiB: one node against MinIO, and three nodes against etcd.

use anyhow::{Context, Result};

use crate::load::{self, Store};
use crate::report::{Report, Unit};
use crate::rounds::alternate;
use crate::servers::etcd::{Etcd, Protocol};
use crate::servers::minio::Minio;
use crate::servers::nexus::Nexus;
use crate::site::Site;

/// The numbers of clients, each with the number of requests that they send together.
pub(super) const LOADS: [(usize, usize); 2] = [(1, 500), (64, 3840)];

/// The name of a system, and the function that starts it.
type Subject = (&'static str, fn(&Site) -> Result<Box<dyn Store>>);

pub(super) fn single(site: &Site, report: &mut Report) -> Result<()> {
    let subjects: [Subject; 2] = [
        ("1 node", |site| Ok(Box::new(Nexus::single(site)?))),
        ("MinIO", |site| Ok(Box::new(Minio::start(site)?))),
    ];
    compare(site, report, subjects)
}

pub(super) fn cluster(site: &Site, report: &mut Report) -> Result<()> {
    let subjects: [Subject; 3] = [
        ("3 nodes", |site| Ok(Box::new(Nexus::cluster(site)?))),
        ("etcd (gRPC)", |site| {
            Ok(Box::new(Etcd::start(site, Protocol::Grpc)?))
        }),
        ("etcd (HTTP and JSON)", |site| {
            Ok(Box::new(Etcd::start(site, Protocol::Json)?))
        }),
    ];
    compare(site, report, subjects)
}

/// Compares the first subject, which is Nexus, with each of the others.
fn compare<const N: usize>(site: &Site, report: &mut Report, subjects: [Subject; N]) -> Result<()> {
    let rates = alternate(site.options.rounds, subjects, |(name, start)| {
        let store = start(site).context(name)?;
        let [one, many] = LOADS.map(|(clients, count)| {
            load::rate(&*store, clients, site.options.shrunk(count).max(clients)).context(name)
        });
        Ok([one?, many?])
    })?;
    for (load, (clients, _)) in LOADS.into_iter().enumerate() {
        let (nodes, plural) = (subjects[0].0, if clients == 1 { "" } else { "s" });
        let what = format!("{nodes}: durable HTTP PUT of 4 KiB, {clients} client{plural}");
        for ((peer, _), theirs) in subjects.iter().zip(&rates).skip(1) {
            report.versus(&what, Unit::PerSecond, rates[0][load], peer, theirs[load]);
        }
    }
    Ok(())
}
