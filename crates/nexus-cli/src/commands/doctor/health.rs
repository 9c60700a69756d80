//! Turns the problems that a node reports, and its failure to answer, into risks.

use clap::ValueEnum;
use nexus_api::{FAILED_COMPONENT, HealthProblem, ListProblems, ROOT_ZONE, ask};
use nexus_client::{Client, Error, Kind, Result};

use super::{Check, Risk, command_in};
use crate::advice;

pub(super) async fn risks(client: &Client) -> Result<Vec<Risk>> {
    match client.call(ask!(ListProblems { check: true })).await {
        Err(error) if error.kind() == Kind::Unsupported => Ok(vec![Check::Node.risk(
            "A node runs an earlier release, so its stores and its health were not checked.",
            "upgrade it, or use the `nexus` command of its release",
        )]),
        problems => Ok(problems?.into_iter().map(risk).collect()),
    }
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
