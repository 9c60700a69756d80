//! Opens zones on a follower, so that it can serve reads for its own clients.
//!
//! A zone is opened when a read first needs it, and follows changes to its files, keys and roles. It
//! is reopened after any other service row changes, and the leader serves the reads in the meantime.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_server::Reader;
use nexus_server::gateway::{Gateway, Readers};
use nexus_services::rates::Rates;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, sleep};

use super::{Cluster, Member};
use crate::environment::Environment;
use crate::open_node::OpenNode;
use crate::shared_zones::{SharedZone, SharedZones};

/// The minimum interval between two openings of a zone, so that constantly changing users do not
/// keep a follower busy. The root zone also waits `REST_OPENINGS` times as long as it took to open.
const REST: Duration = Duration::from_millis(500);
const REST_OPENINGS: u32 = 4;

pub(super) struct Follower {
    cluster: Arc<dyn Cluster>,
    answers_reads: bool,
    open: Mutex<Option<Reader>>,
    wanted: Notify,
}

impl Readers for Follower {
    fn reader(&self, is_wanted: bool) -> Option<Reader> {
        if !self.answers_reads || !self.cluster.may_serve_reads() {
            return None;
        }
        let open = self.open.lock().clone();
        if open.is_none() && is_wanted {
            self.wanted.notify_one();
        }
        open
    }
}

impl Follower {
    pub(super) fn new(member: &Member) -> Self {
        Self {
            cluster: Arc::clone(&member.cluster),
            answers_reads: member.follower_reads,
            open: Mutex::default(),
            wanted: Notify::new(),
        }
    }

    pub(super) async fn keep_open(
        &self,
        environment: &Environment,
        gateway: &Gateway,
        rates: Arc<Rates>,
    ) -> Infallible {
        loop {
            self.wanted.notified().await;
            let mut took = Duration::ZERO;
            let served = self.serve(environment.clone(), gateway, Arc::clone(&rates), &mut took);
            if let Err(error) = Box::pin(served).await {
                tracing::debug!(
                    ?error,
                    "cannot serve reads as a follower; forwarding them to the leader"
                );
            }
            sleep(REST + took * REST_OPENINGS).await;
        }
    }

    /// Serves reads until the root zone must be reopened or this member becomes the leader. Sets
    /// `took` to the time that opening took.
    async fn serve(
        &self,
        mut environment: Environment,
        gateway: &Gateway,
        rates: Arc<Rates>,
        took: &mut Duration,
    ) -> Result<()> {
        let ((root, ended), begun) = (self.cluster.follow("").await?, Instant::now());
        (environment.storage.data, environment.storage.sites) = (None, None);
        // This member may have no replica of a mounted zone, so mounts lead to the zone's leader.
        environment.services.member = Some(Arc::clone(&gateway.member));
        environment.storage.shared = Some(Arc::new(Replicas {
            cluster: Arc::clone(&self.cluster),
            root,
            resting: Mutex::default(),
        }));
        let mut node = OpenNode::open_with(environment, None, Some(rates)).await?;
        let (app, services) = node.start_services().await?;
        *took = begun.elapsed();
        let _closing = app.closing.clone().drop_guard();
        *self.open.lock() = Some(gateway.reader(app, services));
        ended.await;
        *self.open.lock() = None;
        node.close().await
    }
}

/// This member's replicas.
struct Replicas {
    cluster: Arc<dyn Cluster>,
    root: SharedZone,
    /// When each recently opened zone was opened, by id. These zones must not be reopened yet.
    resting: Mutex<HashMap<String, Instant>>,
}

impl Replicas {
    fn may_open(&self, id: &str) -> bool {
        let (mut resting, now) = (self.resting.lock(), Instant::now());
        resting.retain(|_, then| then.elapsed() < REST);
        *resting.entry(id.to_owned()).or_insert(now) == now
    }
}

#[async_trait]
impl SharedZones for Replicas {
    async fn create(&self, _: &str) -> Result<()> {
        Err(for_the_leader())
    }

    async fn open(&self, id: &str, _: &str) -> Result<SharedZone> {
        match id {
            "" => Ok(self.root.clone()),
            _ if !self.may_open(id) => Err(for_the_leader()),
            _ => match self.cluster.follow(id).await {
                Ok((zone, _)) => Ok(zone),
                Err(why) => Err(for_the_leader().because(why)),
            },
        }
    }

    async fn erase(&self, _: &str) -> Result<()> {
        Err(for_the_leader())
    }
}

/// Returns the error that makes a follower forward a request to the leader. Clients never see it,
/// and it should not be logged as a failure.
pub fn for_the_leader() -> Error {
    Error::unsupported("this request must be handled by the leader")
}
