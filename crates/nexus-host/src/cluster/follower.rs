//! Opens zones on a follower, so that it can serve reads for its own clients.
//!
//! A zone is opened when a read first needs it, and follows changes to its files, keys and roles. It
//! is reopened after any other service row changes, and the leader serves the reads in the meantime.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_server::Reader;
use nexus_server::gateway::{Gateway, Readers};
use nexus_services::rates::Rates;
use nexus_services::zones::ListedZone;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, sleep};

use super::{Cluster, Member};
use crate::backend::{Backend, OpenStores, for_the_leader};
use crate::environment::Environment;
use crate::open_node::OpenNode;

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
        let backend = environment.storage.backend;
        let ((root, ended), begun) = (backend.follow("").await?, Instant::now());
        (environment.storage.data, environment.storage.sites) = (None, None);
        // This member may have no replica of a mounted zone, so mounts lead to the zone's leader.
        environment.services.member = Some(Arc::clone(&gateway.member));
        environment.storage.backend = Arc::new(Replicas {
            backend,
            root: Mutex::new(Some(root)),
            resting: Mutex::default(),
        });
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
    backend: Arc<dyn Backend>,
    root: Mutex<Option<OpenStores>>,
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
impl Backend for Replicas {
    async fn open(&self, zone: Option<&ListedZone>) -> Result<OpenStores> {
        match zone {
            None => self.root.lock().take().ok_or_else(for_the_leader),
            Some(zone) if !self.may_open(&zone.id) => Err(for_the_leader()),
            Some(zone) => match self.backend.follow(&zone.id).await {
                Ok((stores, _)) => Ok(stores),
                Err(why) => Err(for_the_leader().because(why)),
            },
        }
    }
}
