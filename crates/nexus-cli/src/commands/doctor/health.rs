//! Turns the problems that a node reports, and its failure to answer, into risks.

use std::sync::Once;

use clap::ValueEnum;
use nexus_api::{
    FAILED_COMPONENT, GetBackupStatus, HealthProblem, ListPeers, ListProblems, ListStores,
    ROOT_ZONE, StoreMount, ask,
};
use nexus_client::{Client, Error, Kind, Result};

use super::{Check, Risk, Zone, command_in};
use crate::advice;
use crate::report::note;

pub(super) async fn risks(client: &Client, zone: &str) -> Result<Vec<Risk>> {
    let problems = match client.call(ask!(ListProblems { check: true })).await {
        Err(error) if error.kind() == Kind::Unsupported => of_earlier_release(client, zone).await?,
        problems => problems?,
    };
    Ok(problems.into_iter().map(risk).collect())
}

/// Finds the problems that a node can show without `ListProblems`.
async fn of_earlier_release(client: &Client, zone: &str) -> Result<Vec<HealthProblem>> {
    static NOTED: Once = Once::new();
    NOTED.call_once(|| note("a node runs an earlier release, which reports only faults of its bucket, backups and attached stores"));
    let stores = match client.call(ask!(ListStores { check: true })).await {
        Err(error) if error.kind() == Kind::Unsupported => Vec::new(),
        stores => stores?,
    };
    let mut all = Vec::from_iter(stores.into_iter().filter_map(StoreMount::into_problem));
    for problem in &mut all {
        problem.zone = Some(zone.to_owned());
    }
    if zone == ROOT_ZONE {
        let status = client
            .call(ask!(GetBackupStatus { check_bucket: true }))
            .await?;
        all.extend(
            status
                .bucket_problem
                .as_deref()
                .map(HealthProblem::unreadable_bucket),
        );
        all.extend(status.into_problem());
    }
    Ok(all)
}

/// Asks each peer of the zone whether it still serves its shares.
pub(super) async fn of_peers(zone: &Zone) -> Result<Vec<Risk>> {
    let peers = match zone.client.call(ListPeers::default()).await {
        // An agent may not know of peers.
        Err(error) if matches!(error.kind(), Kind::Unsupported | Kind::PermissionDenied) => {
            Vec::new()
        }
        peers => peers?,
    };
    let risks = peers.into_iter().filter_map(|peer| {
        Some(Check::Sites.risk(
            format!(
                "Zone {}: The peer {} cannot be used: {}",
                zone.name, peer.name, peer.problem?
            ),
            "tell its operator, or unmount its directories and forget it",
        ))
    });
    Ok(risks.collect())
}

/// Returns the risk behind a failed call, or the error if the node is not at fault.
pub(super) fn unanswered(what: &str, error: Error) -> Result<Risk> {
    let check = match error.kind() {
        Kind::Unavailable => error.fact(FAILED_COMPONENT).map_or(Check::Node, check_of),
        Kind::Corrupt => Check::Data,
        _ => return Err(error),
    };
    let (why, fix) = match check {
        Check::Database => (
            "its database does not answer",
            "check the database's server and the network",
        ),
        Check::Disk => (
            "its disk does not complete writes",
            "check the disk, or replace the member",
        ),
        Check::Cluster => (
            error.message(),
            "start the members that are down or drained, and check the network between them",
        ),
        _ => (error.message(), "see the node's log"),
    };
    Ok(check.risk(format!("{what}: {why}."), fix))
}

/// A later release may have components that this one does not know.
fn check_of(component: &str) -> Check {
    Check::from_str(component, false).unwrap_or(Check::Node)
}

fn risk(found: HealthProblem) -> Risk {
    let place = match (&found.zone, &found.node) {
        (Some(zone), _) => format!("Zone {zone}: "),
        (None, Some(node)) => format!("Member {node}: "),
        (None, None) => String::new(),
    };
    let fix = match found.fix.strip_prefix("nexus ") {
        Some(rest) => format!(
            "{} {rest}",
            command_in(found.zone.as_deref().unwrap_or(ROOT_ZONE))
        ),
        None => advice::completed(&found.fix),
    };
    Risk {
        check: check_of(&found.component),
        problem: place + &found.problem,
        fix,
        zone: found.zone,
    }
}
