//! A watch that reconnects and resumes after a node restarts or a cluster elects a new leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, ok};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use nexus_api::{ListMounts, MountFilter, TreeEvent, WatchTree, ZONE_MOUNT, ask};
use nexus_client::{Client, Error, Kind, LeftOut, Record, Result, WatchQuery, WatchStart};
use tokio::time::{Instant, sleep};

use crate::mounts;
use crate::patterns::fixed_part;
use crate::report::{note, warn};

/// How long to keep trying to reconnect. It equals the default timeout of a mount.
const PATIENCE: Duration = Duration::from_secs(30);
const REST: Duration = Duration::from_millis(200);

type Feed<T> = BoxStream<'static, Result<T>>;
type Open<Q, T> = fn(Client, Q) -> BoxFuture<'static, Result<Feed<T>>>;

/// Where a watch continues.
#[derive(Clone)]
struct Place {
    query: WatchQuery,
    /// The stored cursor, whose position is a revision of one zone.
    stored: Option<WatchStart>,
    /// The position in all zones, once the watch has met a subzone.
    cursor: Option<String>,
    /// Whether the watch starts now and has not been opened yet, so that nothing can be missed.
    is_fresh: Arc<AtomicBool>,
}

/// A commit, a cursor of several zones, or both.
type Step = (Option<Record>, Option<String>);

/// Returns a stream of log records that ends only with an error. It includes subzones.
pub(super) async fn watch(client: &Client, mut query: WatchQuery) -> Result<Feed<Record>> {
    let starts_now = query.start == WatchStart::Now;
    if starts_now {
        // The revision is used only if all patterns are in one zone.
        let revision = mounts::revision_at(client, &base_of(query.patterns.first())).await?;
        query.start = revision.map_or(WatchStart::Now, WatchStart::from);
    }
    let place = Place {
        stored: Some(query.start.clone()).filter(|it| matches!(it, WatchStart::Cursor(_))),
        query,
        cursor: None,
        is_fresh: Arc::new(starts_now.into()),
    };
    let advance = |place: &mut Place, (record, cursor): &Step| {
        place.cursor.clone_from(cursor);
        if let Some(record) = record {
            place.query.start = record.revision.into();
        }
    };
    let steps = resuming(
        client,
        place,
        |client, place| open(client, place).boxed(),
        advance,
    )
    .await?;
    let is_shown = |it: &Record| it.operation.as_deref() != Some(nexus_types::Record::SPLIT);
    Ok(steps
        .try_filter_map(move |(record, _)| ok(record.filter(is_shown)))
        .boxed())
}

/// Opens the feed of one zone, or that of the tree if the patterns reach into subzones.
async fn open(client: Client, place: Place) -> Result<Feed<Step>> {
    let is_fresh = place.is_fresh.swap(false, Ordering::Relaxed);
    let Place { query, cursor, .. } = place;
    if let Some(start) = place.stored.clone().filter(|it| *it != query.start) {
        // The node refuses the cursor if its directory has meanwhile become another zone.
        let quiet = client.clone().noting_left_out(LeftOut::default());
        drop(
            quiet
                .watch(WatchQuery {
                    start,
                    ..query.clone()
                })
                .await?,
        );
    }
    if cursor.is_none() {
        let left_out = LeftOut::default();
        let noting = client.clone().noting_left_out(left_out.clone());
        let opened = noting.watch(query.clone()).await;
        let named = left_out.take();
        let spread = opened
            .as_ref()
            .err()
            .and_then(|error| error.fact(ZONE_MOUNT));
        let met: Vec<_> = named
            .iter()
            .cloned()
            .chain(spread.map(str::to_owned))
            .collect();
        if place.stored.is_some() || !has_subzone(&client, &met).await? {
            mounts::report_left_out(&named);
            return Ok(opened?.map_ok(|record| (Some(record), None)).boxed());
        }
    }
    let after = match query.start {
        WatchStart::After(position) if !is_fresh => Some(position.whole_until().0),
        _ => None,
    };
    let kinds = query.kinds.iter().map(ToString::to_string).collect();
    let request = ask!(WatchTree {
        cursor,
        after,
        kinds,
        subzones_only: true,
        ..query.{patterns, actor, session, durable}
    });
    let steps = client.stream(request).await?.map_ok(|event| {
        if let Some(problem) = event.problem {
            warn(&format!("{}: {problem}", event.mount));
        }
        (event.record, Some(event.cursor))
    });
    Ok(steps.boxed())
}

async fn has_subzone(client: &Client, points: &[String]) -> Result<bool> {
    for point in points {
        // A list that was cut short may hide one.
        let Some(end) = point.rfind('/') else {
            return Ok(true);
        };
        let (path, only) = (Some(point[..end.max(1)].to_owned()), MountFilter::Subzones);
        let subzones = client
            .call(ask!(ListMounts {
                path,
                only,
                unchecked: true
            }))
            .await?;
        if subzones.iter().any(|it| it.path == *point) {
            return Ok(true);
        }
    }
    Ok(false)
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
                Some(Err(error)) if is_split(&error) => {
                    feed = match open(client.clone(), query.clone()).await {
                        Err(error) if error.kind() == Kind::Unavailable => {
                            again(&client, &query, open).await?
                        }
                        opened => opened?,
                    };
                }
                Some(Err(error)) if error.kind() != Kind::Unavailable => return Err(error),
                _ => feed = again(&client, &query, open).await?,
            }
        }
    };
    Ok(stream::try_unfold((client.clone(), query, feed), next).boxed())
}

/// Returns whether a feed ended because a part of what it watches became a subzone.
fn is_split(error: &Error) -> bool {
    error.fact(nexus_types::Record::SPLIT).is_some()
}

/// Returns the directory below which a pattern matches.
fn base_of(pattern: Option<&String>) -> String {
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
