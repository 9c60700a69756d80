//! The zones of a member that does not lead, open for its clients' reads.
//!
//! A zone is opened when a read asks for it, and anew after keys, roles or other rows of services have changed. Meanwhile the leader answers.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;
use nexus_api::ROOT_ZONE;
use nexus_driver_raft::{Cluster, Following, ROOT};
use nexus_kernel::{Error, Result};
use nexus_server::{Gate, Reader};
use nexus_services::rates::Rates;
use tokio::sync::{Notify, watch};
use tokio::time::{Duration, Instant, sleep};

use super::commands::opening;
use crate::config::Config;
use crate::drivers::{Drivers, Opening, Replicated, replicated};
use crate::open_zone::{Environment, OpenZone};
use crate::zones::ZoneStores;

/// Between two openings of a zone, so that one whose roles change all the time does not keep a follower busy. The root zone also
/// rests so many times as long as it took to open.
const REST: Duration = Duration::from_millis(500);
const REST_OPENINGS: u32 = 4;

#[derive(Default)]
pub(super) struct Reading {
    open: watch::Sender<Option<Reader>>,
    wanted: Notify,
}

impl Reading {
    pub(super) fn is_open(&self) -> bool {
        self.open.borrow().is_some()
    }

    pub(super) fn reader(&self) -> Option<Reader> {
        let open = self.open.borrow().clone();
        if open.is_none() {
            self.wanted.notify_one();
        }
        open
    }

    pub(super) async fn keep_open(
        &self,
        cluster: &Arc<Cluster>,
        config: &Config,
        environment: &Environment,
    ) -> Result<Infallible> {
        self.wanted.notified().await;
        // What keys have asked for is counted on, however often the zones are opened.
        let (cache, _open) = opening(config, environment).cache().await?;
        let mut environment = environment.clone();
        environment.rates = Some(Arc::new(Rates::new(config.rate, cache)));
        loop {
            let mut took = Duration::ZERO;
            if let Err(error) = Box::pin(self.serve(cluster, config, &environment, &mut took)).await
            {
                tracing::debug!(?error, "the leader answers this node's reads for now");
            }
            sleep(REST + took * REST_OPENINGS).await;
            self.wanted.notified().await;
        }
    }

    /// Until the root zone has to be opened anew, or this node leads. `took` is how long the opening did.
    async fn serve(
        &self,
        cluster: &Arc<Cluster>,
        config: &Config,
        environment: &Environment,
        took: &mut Duration,
    ) -> Result<()> {
        let (following, begun) = (cluster.follow(ROOT).await?, Instant::now());
        let drivers = replicated::followed(&following);
        let mut zone = Box::pin(OpenZone::on(
            drivers,
            ROOT_ZONE,
            None,
            config,
            None,
            environment,
        ))
        .await?;
        let followed = Arc::new(Followed {
            cluster: Arc::clone(cluster),
            tried: Mutex::default(),
        });
        let others = ZoneStores::new(&zone, config, None, environment, Some(followed));
        let (app, mut services) = others.start_services(&mut zone).await?;
        *took = begun.elapsed();
        services.gate = Some(Arc::new(UpToDate(following.clone())));
        let _closing = app.closing.clone().drop_guard();
        self.open.send_replace(Some(Reader::new(app, services)));
        tokio::select! {
            () = following.ended() => {}
            _ = cluster.leadership() => {}
        }
        self.open.send_replace(None);
        let closed = others.close().await;
        closed.and(zone.close().await)
    }
}

/// The other zones.
struct Followed {
    cluster: Arc<Cluster>,
    /// When those were opened that rest, by id.
    tried: Mutex<HashMap<String, Instant>>,
}

impl Followed {
    fn resting(&self) -> MutexGuard<'_, HashMap<String, Instant>> {
        let mut tried = self.tried.lock().unwrap_or_else(PoisonError::into_inner);
        tried.retain(|_, then| then.elapsed() < REST);
        tried
    }
}

#[async_trait]
impl Replicated for Followed {
    async fn found(&self, _: &str) -> Result<()> {
        Err(for_the_leader())
    }

    async fn open(&self, id: &str, _: &str, _: &Opening<'_>) -> Result<(Drivers, Arc<dyn Gate>)> {
        let now = Instant::now();
        if *self.resting().entry(id.to_owned()).or_insert(now) != now {
            return Err(for_the_leader());
        }
        let following = self
            .cluster
            .follow(id)
            .await
            .map_err(|why| for_the_leader().because(why))?;
        Ok((
            replicated::followed(&following),
            Arc::new(UpToDate(following)),
        ))
    }

    async fn erase(&self, _: &str) -> Result<()> {
        Err(for_the_leader())
    }
}

struct UpToDate(Following);

#[async_trait]
impl Gate for UpToDate {
    async fn pass(&self) -> Result<()> {
        self.pass_since(Instant::now()).await
    }

    async fn pass_since(&self, then: Instant) -> Result<()> {
        self.0
            .confirm_since(then)
            .await
            .map_err(|_| for_the_leader())
    }
}

/// No client sees it, and it is no failure to be logged.
fn for_the_leader() -> Error {
    Error::unsupported("this is for the leader to answer")
}
