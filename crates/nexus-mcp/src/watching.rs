//! Resources whose changes a session is told, out of the change feed of the zone.

use std::collections::HashMap;

use futures::stream::{BoxStream, select_all};
use futures::{StreamExt, stream};
use nexus_dispatch::ZoneClient;
use nexus_dispatch::requests::Watch;
use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use rmcp::model::ResourceUpdatedNotificationParam;
use rmcp::service::SubscriptionContext;
use rmcp::{Peer, RoleServer};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::resources;

/// Most resources that one session, or one call of a protocol without sessions, is told of.
pub(crate) const WATCHED_MAX: usize = 64;

/// What a session has subscribed to; it ends with the session.
#[derive(Default)]
pub(crate) struct Watched(Mutex<HashMap<String, DropGuard>>);

impl Watched {
    /// Tells of the changes of a resource from now on.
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
                    "the session watches too many resources; unsubscribe from some, or watch a directory",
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

/// Tells of the changes of all resources that a call asked for, until it is cancelled.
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
        // There is nothing to tell, and still somebody who listens.
        std::future::pending::<()>().await;
    };
    call.request_context().ct.run_until_cancelled(telling).await;
    Ok(())
}

/// The resource's name each time that it, or something below it, has changed.
async fn changes(files: &ZoneClient, uri: String) -> Result<BoxStream<'static, String>> {
    let path = resources::path(&uri)?;
    // Without a pattern it is told of everything.
    let mut watch = Watch::default();
    watch.query.patterns = Vec::from_iter((path != "/").then(|| literal(&path)));
    let feed = files.call(watch).await?;
    // It ends when the key is no longer in force, and when the zone is closed.
    let batches = stream::unfold((feed, uri), |(mut feed, uri)| async {
        feed.next().await.ok()?;
        Some((uri.clone(), (feed, uri)))
    });
    Ok(batches.boxed())
}

/// The glob that stands for this path and all below it.
fn literal(path: &str) -> String {
    let mut glob = String::new();
    for c in path.chars() {
        if "*?[]{}!,\\".contains(c) {
            glob.push('\\');
        }
        glob.push(c);
    }
    glob
}
