//! Serves the zones whose Raft group spans sites. Such a zone is open at every site that has a copy:
//! for changes at the leader, and for reading elsewhere. It is reopened when that role changes.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::join_all;
use nexus_client::{Client, Options};
use nexus_federation::mechanisms::{SiteId, SiteLink};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_services::task::run_to_completion;
use nexus_services::zones::{ListedZone, Voter};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{OpenZone, Owner, Zones};
use crate::errors::{offered, stopping, turned_away};
use crate::site_groups::{SiteGroups, SiteMember};
use crate::{ConsistencyLevel, ServedZone};

mod holding;
mod membership;
mod replacing;

/// How long a request waits for a leader. This allows for several elections.
const PATIENCE: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// The interval at which members are restarted and zones reopened without a request.
const ROUND: Duration = Duration::from_secs(1);

/// This node's part in the Raft groups that span sites.
#[derive(nexus_macros::SendSync)]
pub struct Replicas {
    /// The driver.
    pub groups: Arc<dyn SiteGroups>,
    owner: OnceLock<WeakOwner>,
    links: Mutex<HashMap<String, Arc<dyn SiteLink>>>,
    /// The routes to the leaders of the zones that have been opened, by name.
    routes: Mutex<HashMap<String, Route>>,
    /// The ids of the replicas that this node may have, and must discard when they are no longer listed.
    stored: Mutex<HashSet<String>>,
    /// Why the last attempt to replace a replica has failed, by the zone's name.
    obstacles: Mutex<HashMap<String, String>>,
}

type WeakOwner = Box<dyn Fn() -> Option<Owner> + Send + Sync>;

struct Route {
    member: Arc<dyn SiteMember>,
    client: Option<(SiteId, Client)>,
}

fn no_leader(zone: &str) -> Error {
    Error::unavailable(
        "this site cannot reach a majority of the zone's sites (if it has two, both are needed), or was \
         removed from them; see `nexus zones status`",
    ).with("zone", zone)
}

#[compile_once]
impl Replicas {
    /// Creates the service, which begins to work when the node serves.
    #[must_use]
    pub fn new(groups: Arc<dyn SiteGroups>) -> Self {
        Self {
            groups,
            owner: OnceLock::new(),
            links: Mutex::default(),
            routes: Mutex::default(),
            stored: Mutex::default(),
            obstacles: Mutex::default(),
        }
    }

    /// Keeps the members running and their zones open, so that a leader does its background work.
    pub(crate) fn start(self: &Arc<Self>, owner: Owner) {
        self.owner.get_or_init(|| owner.downgrade());
        let closing = owner.closing().clone();
        if owner.registry().host.is_replicated() {
            let keeping = Arc::clone(self).keep_replicas(owner.clone());
            tokio::spawn(closing.clone().run_until_cancelled_owned(keeping));
        }
        tokio::spawn(closing.run_until_cancelled_owned(async move {
            loop {
                let shared = owner.shared_zones();
                let opening = Vec::from_iter(shared.iter().map(|name| owner.own_copy(name)));
                // Requests and the zone's status report the errors.
                drop(join_all(opening).await);
                sleep(ROUND).await;
            }
        }));
    }

    fn owner(&self) -> Result<Owner> {
        self.owner
            .get()
            .and_then(|upgrade| upgrade())
            .ok_or_else(stopping)
    }

    /// Fails on a cluster member that does not lead the root zone.
    fn zones(&self) -> Result<(ServedZone, Arc<Zones>)> {
        match self.owner()? {
            Owner::Root(root, zones) => Ok((root, zones)),
            Owner::Member(member) => member.zones(),
        }
    }

    /// Returns this site's member of a shared zone's group. The caller must hold the zone's lock.
    async fn running(&self, zone: &ListedZone) -> Result<Arc<dyn SiteMember>> {
        if zone.holder.is_some_and(|it| it.is_returning) {
            return Err(turned_away(
                "this site is leaving the zone; retry, and if this lasts, repeat `nexus zones leave`",
            ));
        }
        let member = self.groups.member(zone).await;
        match zone.holder {
            Some(holder) if holder.is_replaced || !self.groups.has_copy(&zone.id) => member
                .map_err(|_| {
                    turned_away("this site is replacing its replica; see `nexus zones status`")
                }),
            _ => member,
        }
    }

    /// Enters a zone that this site leads, for a request that another site has forwarded.
    pub async fn enter_as_leader(&self, name: &str, level: ConsistencyLevel) -> Result<OpenZone> {
        let open = self.owner()?.enter_shared(name, level).await?;
        match &open.zone.services.federation {
            Some(state) if state.is_shared() && !state.follows() => Ok(open),
            _ => Err(turned_away(
                "another site has become the zone's leader; retry the request",
            )),
        }
    }

    /// Returns a client without a key, whose calls reach the leader of an open zone.
    pub(crate) fn client(&self, zone: &str) -> Result<Client> {
        let mut routes = self.routes.lock();
        let route = routes.get_mut(zone).ok_or_else(stopping)?;
        let leader = route.member.leader().ok_or_else(|| no_leader(zone))?;
        if let Some((_, client)) = route.client.as_ref().filter(|(to, _)| *to == leader) {
            return Ok(client.clone());
        }
        let member = Arc::clone(&route.member);
        let client =
            Client::in_process(&Options::default(), move || Arc::clone(&member).connect())?;
        Ok(route.client.insert((leader, client)).1.clone())
    }
}

#[compile_once]
impl Owner {
    fn downgrade(&self) -> WeakOwner {
        match self {
            Self::Root(root, _) => {
                let root = root.downgrade();
                Box::new(move || {
                    let (root, zones) = root.upgrade()?.zones().ok()?;
                    Some(Self::Root(root, zones))
                })
            }
            Self::Member(member) => {
                let member = Arc::downgrade(member);
                Box::new(move || member.upgrade().map(Self::Member))
            }
        }
    }

    fn closing(&self) -> &CancellationToken {
        match self {
            Self::Root(root, _) => &root.app.closing,
            Self::Member(member) => &member.closing,
        }
    }

    fn replicas(&self) -> Option<&Arc<Replicas>> {
        match self {
            Self::Root(_, zones) => zones.replicas.as_ref(),
            Self::Member(member) => member.replicas.as_ref(),
        }
    }

    fn shared_zones(&self) -> Vec<String> {
        match self {
            Self::Root(_, zones) => {
                let shared = zones.list.all().into_iter().filter(|it| it.is_shared());
                shared.map(|it| it.name.clone()).collect()
            }
            Self::Member(member) => member.held_zones(),
        }
    }

    /// Returns a shared zone once this site's copy is as current as the request demands.
    pub(crate) async fn enter_shared(
        &self,
        name: &str,
        level: ConsistencyLevel,
    ) -> Result<OpenZone> {
        let end = Instant::now() + PATIENCE;
        loop {
            let failure = match self.own_copy(name).await {
                Ok(open) if timeout(PATIENCE, open.may_answer(Some(level))).await == Ok(true) => {
                    return Ok(open);
                }
                Ok(_) => no_leader(name),
                // A site that leaves is denied from its removal until its copy has been detached.
                Err(error)
                    if matches!(error.kind(), Kind::Unavailable | Kind::PermissionDenied) =>
                {
                    error
                }
                Err(error) => return Err(error),
            };
            if Instant::now() >= end || self.closing().is_cancelled() {
                return Err(failure.to_not_applied());
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Returns this site's copy of a zone, without asking other sites whether it is current.
    async fn own_copy(&self, name: &str) -> Result<OpenZone> {
        match self.registry().get(name) {
            Some(open) if self.is_current(name) => Ok(open),
            _ => run_to_completion(self.clone().reopen_copy(name.to_owned())).await,
        }
    }

    fn is_current(&self, name: &str) -> bool {
        let routes = self.replicas().map(|it| it.routes.lock());
        routes.is_some_and(|all| all.get(name).is_some_and(|it| it.member.is_current()))
    }

    async fn reopen_copy(self, name: String) -> Result<OpenZone> {
        let _guard = self.registry().lock(&name).await;
        let zone = self.find(&name)?;
        if zone.is_shared() && !self.is_current(&name) {
            self.registry().close(&name).await;
            let replicas = offered(
                self.replicas(),
                "the zone has replicas at other sites; serve it with a node that was built with \
                 --features driver-raft",
            )?;
            replicas.routes.lock().remove(&name);
            let member = replicas.running(&zone).await?;
            if zone.voter == Some(Voter::Witness) {
                let message =
                    "this site is a witness of the zone and has no files; use another site";
                return Err(Error::unsupported(message).with("zone", name));
            }
            replicas.routes.lock().insert(
                name.clone(),
                Route {
                    member,
                    client: None,
                },
            );
        }
        self.opened(&name).await
    }
}

impl ServedZone {
    /// Returns the node's part in the Raft groups that span sites, if it can have one.
    #[doc(hidden)]
    #[must_use]
    pub fn replicas(&self) -> Option<Arc<Replicas>> {
        if let Some(member) = &self.services.member {
            return member.replicas.clone();
        }
        let root = self.root_or_self();
        root.services.zones.as_ref()?.replicas.clone()
    }

    /// Refuses what would lead out of a zone that has replicas at other sites.
    pub(crate) fn check_not_shared(&self) -> Result<()> {
        self.services
            .federation
            .as_ref()
            .map_or(Ok(()), |it| it.check_not_shared())
    }
}
