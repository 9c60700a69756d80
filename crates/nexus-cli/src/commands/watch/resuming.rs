//! A watch that reconnects and resumes after a node restarts or a cluster elects a new leader.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use nexus_api::{TreeEvent, WatchTree};
use nexus_client::{Client, Kind, Record, Result, WatchQuery, WatchStart};
use tokio::time::{Instant, sleep};

use crate::mounts;
use crate::patterns::fixed_part;
use crate::report::note;

/// How long to keep trying to reconnect. It equals the default timeout of a mount.
const PATIENCE: Duration = Duration::from_secs(30);
const REST: Duration = Duration::from_millis(200);

type Feed<T> = BoxStream<'static, Result<T>>;
type Open<Q, T> = fn(Client, Q) -> BoxFuture<'static, Result<Feed<T>>>;

/// Returns a stream of log records that ends only with an error.
pub(super) async fn watch(client: &Client, mut query: WatchQuery) -> Result<Feed<Record>> {
    if query.start == WatchStart::Now {
        // All patterns of a watch are in one zone.
        let revision = mounts::revision_at(client, &base_of(query.patterns.first())).await?;
        query.start = revision.map_or(WatchStart::Now, WatchStart::from);
    }
    let open = |client: Client, query| async move { client.watch(query).await }.boxed();
    resuming(client, query, open, |query, record| {
        query.start = record.revision.into();
    })
    .await
}

/// Like [`watch`], for a directory and the zones that are mounted in it.
pub(super) async fn watch_tree(client: &Client, query: WatchTree) -> Result<Feed<TreeEvent>> {
    let open = |client: Client, query: WatchTree| async move { client.stream(query).await }.boxed();
    resuming(client, query, open, |query, event| {
        query.cursor = Some(event.cursor.clone());
    })
    .await
}

/// Opens a feed again whenever it ends. `advance` makes the query continue after an item.
async fn resuming<Q: Clone + Send + Sync + 'static, T: Send + 'static>(
    client: &Client,
    query: Q,
    open: Open<Q, T>,
    advance: fn(&mut Q, &T),
) -> Result<Feed<T>> {
    let feed = open(client.clone(), query.clone()).await?;
    let next = move |(client, mut query, mut feed): (Client, Q, Feed<T>)| async move {
        loop {
            match feed.next().await {
                Some(Ok(item)) => {
                    advance(&mut query, &item);
                    return Ok(Some((item, (client, query, feed))));
                }
                Some(Err(error)) if error.kind() != Kind::Unavailable => return Err(error),
                _ => feed = again(&client, &query, open).await?,
            }
        }
    };
    Ok(stream::try_unfold((client.clone(), query, feed), next).boxed())
}

/// Returns the directory below which a pattern matches.
pub(super) fn base_of(pattern: Option<&String>) -> String {
    let pattern = pattern.map_or("", |pattern| pattern.trim_start_matches('/'));
    fixed_part(&format!("/{pattern}")).to_owned()
}

async fn again<Q: Clone + Sync, T>(
    client: &Client,
    query: &Q,
    open: Open<Q, T>,
) -> Result<Feed<T>> {
    note(
        "the node is unavailable; the watch will resume from the same position when the node \
         is back",
    );
    let end = Instant::now() + PATIENCE;
    loop {
        sleep(REST).await;
        match open(client.clone(), query.clone()).await {
            Err(error) if error.kind() == Kind::Unavailable && Instant::now() < end => {}
            answer => return answer,
        }
    }
}
