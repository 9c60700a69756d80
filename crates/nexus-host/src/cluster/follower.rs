//! Opens zones on a follower, so that it can serve reads for its own clients.
//!
//! A zone is opened when a read first needs it, and follows changes to its files, keys and roles. It
//! is reopened after any other service row changes, and the leader serves the reads in the meantime.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;

use async_trait::async_trait;
use futures::FutureExt;
use futures::future::BoxFuture;
use nexus_kernel::{Error, Result};
use nexus_platform::managed::Monitor;
use nexus_server::{MemberHealth, Reader, Relay, Stream};
use nexus_services::rates::Rates;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Duration, Instant, sleep};

use super::gauges::MemberGauges;
use super::{Cluster, Member};
use crate::environment::Environment;
use crate::metrics::DriverGauges;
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
    health: Arc<MemberGauges>,
    /// Whether this member is serving as the leader, which takes new connections directly.
    pub(super) is_leading: watch::Sender<bool>,
}

#[async_trait]
impl Relay for Follower {
    async fn pass_on(&self, connection: Box<dyn Stream>) -> Result<(), (Box<dyn Stream>, Error)> {
        self.cluster.pass_on(connection).await
    }

    async fn follows(&self) -> Option<BoxFuture<'static, ()>> {
        let mut is_leading = self.is_leading.subscribe();
        let follows = !*is_leading.borrow();
        follows.then(|| async move { drop(is_leading.wait_for(|it| *it).await) }.boxed())
    }

    fn health(&self) -> Option<(Arc<dyn MemberHealth>, Option<Reader>)> {
        Some((self.health.clone(), self.open.lock().clone()))
    }

    fn reader(&self) -> Option<Reader> {
        if !self.answers_reads || !self.cluster.may_serve_reads() {
            return None;
        }
        let open = self.open.lock().clone();
        if open.is_none() {
            self.wanted.notify_one();
        }
        open
    }
}

impl Follower {
    pub(super) fn new(member: &Member) -> Self {
        let machine = DriverGauges(Monitor::of(&[]), member.environment.storage.data.clone());
        Self {
            cluster: Arc::clone(&member.cluster),
            answers_reads: member.follower_reads,
            health: MemberGauges::beside(&member.cluster, Arc::new(machine)),
            is_leading: watch::Sender::new(false),
            open: Mutex::default(),
            wanted: Notify::new(),
        }
    }

    pub(super) async fn keep_open(&self, environment: &Environment) -> Result<Infallible> {
        self.wanted.notified().await;
        // Keep the rate limit counters of API keys when the zones are reopened.
        let (cache, _open) = environment.storage.drivers.open_cache().await?;
        let rates = Arc::new(Rates::new(environment.rate, cache));
        loop {
            let mut took = Duration::ZERO;
            let served = self.serve(environment.clone(), Arc::clone(&rates), &mut took);
            if let Err(error) = Box::pin(served).await {
                tracing::debug!(
                    ?error,
                    "cannot serve reads as a follower; forwarding them to the leader"
                );
            }
            sleep(REST + took * REST_OPENINGS).await;
            self.wanted.notified().await;
        }
    }

    /// Serves reads until the root zone must be reopened or this member becomes the leader. Sets
    /// `took` to the time that opening took.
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
        let (mut app, services) = node.start_services().await?;
        app.gauges = self.health.clone();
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

/// This member's replicas of all zones.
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
