//! The zones of a member that does not lead, open for its clients' reads.
//!
//! A zone is opened when a read asks for it, and anew after keys, roles or other rows of services have changed. Meanwhile the leader answers.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

use async_trait::async_trait;
use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_kernel::{Error, Result};
use nexus_server::{Reader, Relay, Stream};
use nexus_services::rates::Rates;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, sleep};

use super::Cluster;
use crate::environment::Environment;
use crate::open_node::OpenNode;
use crate::shared_zones::{SharedZone, SharedZones};

/// Between two openings of a zone, so that one whose roles change all the time does not keep a follower busy. The root zone also
/// rests so many times as long as it took to open.
const REST: Duration = Duration::from_millis(500);
const REST_OPENINGS: u32 = 4;
const ELECTION_WITHIN: Duration = Duration::from_secs(1);

pub(super) struct Follower {
    cluster: Arc<dyn Cluster>,
    answers_reads: bool,
    open: Mutex<Option<Reader>>,
    wanted: Notify,
}

#[async_trait]
impl Relay for Follower {
    async fn pass_on(&self, connection: Box<dyn Stream>) -> Result<(), (Box<dyn Stream>, Error)> {
        self.cluster.pass_on(connection).await
    }

    async fn follows(&self) -> Option<BoxFuture<'static, ()>> {
        // Waiting spares a client a second connection if this node comes to lead, and would hold up those who need no leader.
        let patience = match *self.open.lock() {
            Some(_) => Duration::ZERO,
            None => ELECTION_WITHIN,
        };
        let cluster = Arc::clone(&self.cluster);
        let follows = self.answers_reads && cluster.follows(patience).await;
        follows.then(|| async move { drop(cluster.term().await) }.boxed())
    }

    fn reader(&self) -> Option<Reader> {
        let open = self.open.lock().clone();
        if open.is_none() && self.answers_reads {
            self.wanted.notify_one();
        }
        open
    }
}

impl Follower {
    pub(super) fn new(cluster: &Arc<dyn Cluster>, answers_reads: bool) -> Self {
        Self {
            cluster: Arc::clone(cluster),
            answers_reads,
            open: Mutex::default(),
            wanted: Notify::new(),
        }
    }

    pub(super) async fn keep_open(&self, environment: &Environment) -> Result<Infallible> {
        self.wanted.notified().await;
        // What keys have asked for is counted on, however often the zones are opened.
        let (cache, _open) = environment.storage.drivers.open_cache().await?;
        let rates = Arc::new(Rates::new(environment.rate, cache));
        loop {
            let mut took = Duration::ZERO;
            let served = self.serve(environment.clone(), Arc::clone(&rates), &mut took);
            if let Err(error) = Box::pin(served).await {
                tracing::debug!(?error, "the leader answers this node's reads for now");
            }
            sleep(REST + took * REST_OPENINGS).await;
            self.wanted.notified().await;
        }
    }

    /// Until the root zone has to be opened anew, or this node leads. `took` is how long the opening did.
    async fn serve(
        &self,
        mut environment: Environment,
        rates: Arc<Rates>,
        took: &mut Duration,
    ) -> Result<()> {
        let ((root, ended), begun) = (self.cluster.follow("").await?, Instant::now());
        environment.storage.data = None;
        environment.storage.shared = Some(Arc::new(Replicas {
            cluster: Arc::clone(&self.cluster),
            root,
            resting: Mutex::default(),
        }));
        let mut node = OpenNode::open_with(environment, None, Some(rates)).await?;
        let (app, services) = node.start_services().await?;
        *took = begun.elapsed();
        let _closing = app.closing.clone().drop_guard();
        *self.open.lock() = Some(Reader::new(app, services));
        tokio::select! {
            () = ended => {}
            _ = self.cluster.term() => {}
        }
        *self.open.lock() = None;
        node.close().await
    }
}

/// This node's replicas of all zones.
struct Replicas {
    cluster: Arc<dyn Cluster>,
    root: SharedZone,
    /// When the zones were opened that must not be opened again yet, by id.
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

/// The error that makes a follower forward a request. No client sees it, and it is no failure to be logged.
pub fn for_the_leader() -> Error {
    Error::unsupported("this is for the leader to answer")
}
