//! Serves the zones whose Raft group spans sites. Such a zone is open at every site that has a copy:
//! for changes at the leader, and for reading elsewhere. It is reopened when that role changes.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::join_all;
use nexus_client::{Client, Options};
use nexus_federation::mechanisms::{SiteId, SiteLink};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_services::task::run_to_completion;
use nexus_services::zones::Voter;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::{OpenZone, Zones};
use crate::errors::{offered, stopping, turned_away};
use crate::site_groups::{SiteGroups, SiteMember};
use crate::{ConsistencyLevel, ServedZone, WeakZone};

mod membership;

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
    root: OnceLock<WeakZone>,
    links: Mutex<HashMap<String, Arc<dyn SiteLink>>>,
    /// The routes to the leaders of the zones that have been opened, by name.
    routes: Mutex<HashMap<String, Route>>,
}

struct Route {
    member: Arc<dyn SiteMember>,
    client: Option<(SiteId, Client)>,
}

fn no_leader(zone: &str) -> Error {
    Error::unavailable(
        "this site cannot reach a majority of the zone's sites, and with two sites both are needed; \
         see `nexus zones status`",
    ).with("zone", zone)
}

#[compile_once]
impl Replicas {
    /// Creates the service, which begins to work when the root zone is served.
    #[must_use]
    pub fn new(groups: Arc<dyn SiteGroups>) -> Self {
        Self {
            groups,
            root: OnceLock::new(),
            links: Mutex::default(),
            routes: Mutex::default(),
        }
    }

    /// Keeps the members running and their zones open, so that a leader does its background work.
    pub(crate) fn start(self: Arc<Self>, root: &ServedZone) {
        self.root.get_or_init(|| root.downgrade());
        tokio::spawn(
            root.app
                .closing
                .clone()
                .run_until_cancelled_owned(async move {
                    while let Ok((root, zones)) = self.zones() {
                        let mut shared = zones.list.all();
                        shared.retain(|zone| zone.is_shared());
                        let opening =
                            Vec::from_iter(shared.iter().map(|it| zones.own_copy(&root, &it.name)));
                        // Requests and the zone's status report the errors.
                        drop(join_all(opening).await);
                        sleep(ROUND).await;
                    }
                }),
        );
    }

    fn zones(&self) -> Result<(ServedZone, Arc<Zones>)> {
        self.root
            .get()
            .and_then(WeakZone::upgrade)
            .ok_or_else(stopping)?
            .zones()
    }

    /// Enters a zone that this site leads, for a request that another site has forwarded.
    pub async fn enter_as_leader(&self, name: &str) -> Result<OpenZone> {
        let (root, zones) = self.zones()?;
        let open = zones.enter_shared(&root, name).await?;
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
impl Zones {
    /// Returns a shared zone once this site's copy is as current as the request demands.
    pub(super) async fn enter_shared(
        self: &Arc<Self>,
        root: &ServedZone,
        name: &str,
    ) -> Result<OpenZone> {
        let (level, end) = (ConsistencyLevel::requested(), Instant::now() + PATIENCE);
        loop {
            let failure = match self.own_copy(root, name).await {
                Ok(open) if timeout(PATIENCE, open.may_answer(Some(level))).await == Ok(true) => {
                    return Ok(open);
                }
                Ok(_) => no_leader(name),
                Err(error) if error.kind() == nexus_kernel::Kind::Unavailable => error,
                Err(error) => return Err(error),
            };
            if Instant::now() >= end || root.app.closing.is_cancelled() {
                return Err(failure.to_not_applied());
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Returns this site's copy of a zone, without asking other sites whether it is current.
    async fn own_copy(
        self: &Arc<Self>,
        root: &ServedZone,
        name: &str,
    ) -> Result<OpenZone> {
        match self.open.get(name) {
            Some(open) if self.is_current(name) => Ok(open),
            _ => {
                run_to_completion(Arc::clone(self).reopen_copy(root.clone(), name.to_owned())).await
            }
        }
    }

    fn is_current(&self, name: &str) -> bool {
        let routes = self.replicas.as_ref().map(|it| it.routes.lock());
        routes.is_some_and(|all| all.get(name).is_some_and(|it| it.member.is_current()))
    }

    async fn reopen_copy(self: Arc<Self>, root: ServedZone, name: String) -> Result<OpenZone> {
        let _guard = self.open.lock(&name).await;
        let zone = self.list.find(&name)?;
        if zone.is_shared() && !self.is_current(&name) {
            self.open.close(&name).await;
            let replicas = offered(
                self.replicas.as_ref(),
                "the zone has replicas at other sites; serve it with a node that was built with \
                 --features driver-raft",
            )?;
            replicas.routes.lock().remove(&name);
            let member = replicas.groups.member(&zone).await?;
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
        self.owner(&root).opened(&name).await
    }
}

impl ServedZone {
    /// Returns the node's part in the Raft groups that span sites, if it can have one.
    #[doc(hidden)]
    #[must_use]
    pub fn replicas(&self) -> Option<Arc<Replicas>> {
        self.root()
            .as_ref()
            .unwrap_or(self)
            .services
            .zones
            .as_ref()?
            .replicas
            .clone()
    }

    /// Refuses what would lead out of a zone that has replicas at other sites.
    pub(crate) fn check_not_shared(&self) -> Result<()> {
        self.services
            .federation
            .as_ref()
            .map_or(Ok(()), |it| it.check_not_shared())
    }
}
