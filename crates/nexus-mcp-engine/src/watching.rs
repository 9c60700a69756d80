//! MCP resource subscriptions, which notify a client of changes from the zone's change feed.

use std::collections::HashMap;

use futures::stream::{BoxStream, select_all};
use futures::{StreamExt, future, stream};
use nexus_api::quoting::literal_glob;
use nexus_api::{WatchTree, ask};
use nexus_dispatch::ZoneClient;
use nexus_dispatch::requests::Watch;
use nexus_kernel::{Error, Kind, Result};
use parking_lot::Mutex;
use rmcp::model::ResourceUpdatedNotificationParam;
use rmcp::service::SubscriptionContext;
use rmcp::{Peer, RoleServer};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::resources;

/// The maximum number of subscriptions for one MCP connection, or for one request of a stateless
/// protocol version.
pub(crate) const WATCHED_MAX: usize = 64;

/// How many waiting commits of several zones make one notification.
const COMMITS_AT_ONCE: usize = 1024;

/// The subscriptions of one MCP connection. They end when the connection ends.
#[derive(Default)]
pub(crate) struct Watched(Mutex<HashMap<String, DropGuard>>);

impl Watched {
    /// Starts notifying the client of changes to a resource.
    pub(crate) async fn add(
        &self,
        files: &ZoneClient,
        uri: String,
        peer: Peer<RoleServer>,
    ) -> Result<()> {
        let mut changes = changes(files, uri.clone()).await?;
        let ended = CancellationToken::new();
        {
            let mut watched = self.0.lock();
            if watched.len() >= WATCHED_MAX && !watched.contains_key(&uri) {
                return Err(Error::limit(
                    "this MCP connection has too many subscriptions; unsubscribe from \
                     some, or subscribe to a directory",
                )
                .with("resources_max", WATCHED_MAX));
            }
            watched.insert(uri, ended.clone().drop_guard());
        }
        let telling = async move {
            while let Some(uri) = changes.next().await {
                let told = ResourceUpdatedNotificationParam::new(uri);
                if peer.notify_resource_updated(told).await.is_err() {
                    break;
                }
            }
        };
        tokio::spawn(async move { ended.run_until_cancelled(telling).await });
        Ok(())
    }

    pub(crate) fn remove(&self, uri: &str) {
        self.0.lock().remove(uri);
    }
}

/// Notifies the client of changes to all resources that a request listed, until the request is
/// cancelled.
pub(crate) async fn listen(files: &ZoneClient, call: &SubscriptionContext) -> Result<()> {
    let uris = call.accepted().resource_subscriptions.clone();
    let mut all = Vec::new();
    for uri in uris.unwrap_or_default() {
        all.push(changes(files, uri).await?);
    }
    let mut all = select_all(all);
    let telling = async {
        while let Some(uri) = all.next().await {
            if call.sink().notify_resource_updated(uri).await.is_err() {
                return;
            }
        }
        // All feeds have ended, but keep the request open for as long as the client listens.
        std::future::pending::<()>().await;
    };
    call.request_context().ct.run_until_cancelled(telling).await;
    Ok(())
}

/// Returns a stream that yields `uri` whenever the resource, or anything below it, changes.
async fn changes(files: &ZoneClient, uri: String) -> Result<BoxStream<'static, String>> {
    let path = resources::path(&uri)?;
    // A watch without patterns reports every change.
    let mut watch = Watch::default();
    watch.query.patterns = Vec::from_iter((path != "/").then(|| literal_glob(&path)));
    let mut files = files.clone();
    let notes = files.take_notes();
    let feed = files.call(watch).await?;
    let changes = match notes.left_out.take().is_empty() {
        false => across_mounts(&files, path, None).await?,
        // The feed ends when the key is no longer valid, or the zone is closed or split.
        true => stream::unfold(Some((feed, files, path)), |state| async move {
            let (mut feed, files, path) = state?;
            match feed.next().await {
                Ok(_) => Some((stream::iter([()]).boxed(), Some((feed, files, path)))),
                Err(error) if error.kind() == Kind::Unavailable => {
                    let after = Some(feed.position().whole_until().0);
                    Some((across_mounts(&files, path, after).await.ok()?, None))
                }
                Err(_) => None,
            }
        })
        .flatten()
        .boxed(),
    };
    Ok(changes.map(move |()| uri.clone()).boxed())
}

/// A notification cannot name what it leaves out, so every mount is followed.
async fn across_mounts(
    files: &ZoneClient,
    path: String,
    after: Option<u64>,
) -> Result<BoxStream<'static, ()>> {
    let path = Some(path);
    let events = files.stream(ask!(WatchTree { path, after })).await?;
    let commits =
        events.filter_map(|event| future::ready(event.ok().and_then(|it| it.record).map(drop)));
    Ok(commits.ready_chunks(COMMITS_AT_ONCE).map(drop).boxed())
}
