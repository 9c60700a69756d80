//! Waits for the changes in a zone to be replicated, and decides whether a loss concerns them.

use std::time::{Duration, Instant};

use nexus_api::{Consistency, Replicated, ReplicationLevel, WaitForReplication, ask};
use nexus_client::{Changed, Client, Error, Result};

use crate::report::warn;

/// The longest wait of one request.
const ROUND: Duration = Duration::from_secs(30);
/// For how many seconds a loss fails a wait that does not say when its changes began.
const RECENT_SECONDS: u64 = 3600;

/// Repeats a request for up to `timeout`. The caller's changes began at the revision `since`.
pub(crate) async fn wait(
    client: &Client,
    mut request: WaitForReplication,
    since: Option<u64>,
    timeout: Duration,
) -> Result<Replicated> {
    let begun = Instant::now();
    if since.is_some() {
        // The node refuses a revision that was lost, or that the zone has not reached.
        let mut check = request.clone();
        (check.revision, check.level) = (since, ReplicationLevel::Local);
        client.call(check).await?;
    }
    loop {
        let left = timeout.saturating_sub(begun.elapsed());
        request.wait_ms = Some(left.min(ROUND).as_millis() as u64);
        let error = match client.call(request.clone()).await {
            Ok(done) => return Ok(done),
            Err(error) => error,
        };
        let goes_on = match number(&error, "first_lost").filter(|_| request.revision.is_none()) {
            Some(first) => is_earlier_loss(first, number(&error, "seconds_ago"), since),
            None => left > ROUND && error.fact("reached").is_some(),
        };
        request.revision = Some(
            number(&error, "revision")
                .filter(|_| goes_on)
                .ok_or(error)?,
        );
    }
}

/// Returns whether a loss precedes the caller's changes, and warns if that is only likely.
fn is_earlier_loss(first: u64, seconds_ago: Option<u64>, since: Option<u64>) -> bool {
    if let Some(since) = since {
        return first < since;
    }
    let Some(seconds) = seconds_ago.filter(|it| *it >= RECENT_SECONDS) else {
        return false;
    };
    warn(&format!(
        "this wait does not cover the changes from revision {first} on that a failover may have lost {} \
         minutes ago; see `nexus zones status`, or give --since",
        seconds / 60
    ));
    true
}

/// Waits until no failover can lose the change `first`, or any later one, in the zone of `path`.
pub(crate) async fn outlast_failover(client: &Client, path: &str, first: &Changed) -> Result<()> {
    if first.replication.is_none() {
        return Ok(());
    }
    let since = Some(first.revision.0);
    let request = ask!(WaitForReplication {
        path: path.to_owned(),
        level: ReplicationLevel::Quorum
    });
    match wait(client, request.clone(), since, Duration::ZERO).await {
        // A site of an eventual zone keeps its changes, and must work while it is cut off.
        Err(error) if error.fact("mode") == Some(Consistency::Eventual.as_str()) => Ok(()),
        Err(error) if error.fact("reached").is_some() => {
            wait(client, request, since, ROUND).await.map(drop)
        }
        done => done.map(drop),
    }
}

fn number(error: &Error, fact: &str) -> Option<u64> {
    error.fact(fact)?.parse().ok()
}
