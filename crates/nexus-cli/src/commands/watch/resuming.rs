//! A watch that reconnects and resumes after a node restarts or a cluster elects a new leader.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::{self, BoxStream};
use nexus_client::{Client, Kind, Record, Result, WatchQuery, WatchStart};
use tokio::time::{Instant, sleep};

use crate::mounts;
use crate::patterns::fixed_part;
use crate::report::note;

/// How long to keep trying to reconnect. It equals the default timeout of a mount.
const PATIENCE: Duration = Duration::from_secs(30);
const REST: Duration = Duration::from_millis(200);

type Records = BoxStream<'static, Result<Record>>;

/// Returns a stream of log records that ends only with an error.
pub(super) async fn watch(client: &Client, mut query: WatchQuery) -> Result<Records> {
    if query.start == WatchStart::Now {
        // All patterns of a watch are in one zone.
        let revision = mounts::revision_at(client, &base_of(query.patterns.first())).await?;
        query.start = revision.map_or(WatchStart::Now, WatchStart::from);
    }
    let (records, client) = (client.watch(query.clone()).await?, client.clone());
    let next = async |(client, mut query, mut records): (Client, WatchQuery, Records)| loop {
        match records.next().await {
            Some(Ok(record)) => {
                query.start = record.revision.into();
                return Ok(Some((record, (client, query, records))));
            }
            Some(Err(error)) if error.kind() != Kind::Unavailable => return Err(error),
            _ => records = again(&client, &query).await?,
        }
    };
    Ok(stream::try_unfold((client, query, records), next).boxed())
}

/// Returns the directory below which a pattern matches.
pub(super) fn base_of(pattern: Option<&String>) -> String {
    let pattern = pattern.map_or("", |pattern| pattern.trim_start_matches('/'));
    fixed_part(&format!("/{pattern}")).to_owned()
}

async fn again(client: &Client, query: &WatchQuery) -> Result<Records> {
    note(
        "the node is unavailable; the watch will resume from the same position when the node \
         is back",
    );
    let end = Instant::now() + PATIENCE;
    loop {
        sleep(REST).await;
        match client.watch(query.clone()).await {
            Err(error) if error.kind() == Kind::Unavailable && Instant::now() < end => {}
            answer => return answer,
        }
    }
}
