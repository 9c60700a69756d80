//! Finds the node that serves a zone, and enters the zone if that is this node.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::ROOT_ZONE;
use nexus_federation::Located;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_placement::{NodeId, Version};
use tokio::time::{Instant, sleep, timeout};

use super::MemberZones;
use super::calls::RootCall;
use crate::errors::{in_zone, moving, turned_away};
use crate::zones::Owner;
use crate::{ConsistencyLevel, OpenZone, Permit, ServedZone};

/// How long a request waits for its zone to have a leader. This allows for several elections.
const PATIENCE: Duration = Duration::from_secs(5);
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Where a request is served.
pub enum Route {
    /// On this node. A request for a zone that does not exist enters the root zone.
    Here(Entered),
    /// On another node, or that node knows where.
    At(NodeId),
}

/// A zone whose read barrier a request has passed.
pub struct Entered {
    /// The zone.
    pub zone: ServedZone,
    /// `None` for the root zone.
    pub open: Option<OpenZone>,
    /// The request must hold this until it has finished.
    pub permit: Permit,
}

/// Limits the attempts of one request to reach its zone.
pub struct Patience {
    until: Instant,
    pause: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            until: Instant::now() + PATIENCE,
            pause: FIRST_PAUSE,
        }
    }
}

impl Patience {
    /// Waits until another attempt is worthwhile, or returns the failure of the last one.
    #[compile_once]
    pub async fn after(&mut self, member: &MemberZones, failure: Error) -> Result<()> {
        if failure.kind() != Kind::Unavailable
            || Instant::now() >= self.until
            || member.closing.is_cancelled()
        {
            return Err(failure);
        }
        let (mut table, mut root) = (member.table.subscribe(), member.root.subscribe());
        tokio::select! {
            _ = table.changed() => {}
            _ = root.changed() => {}
            () = sleep(self.pause) => self.pause = PAUSE_MAX.min(2 * self.pause),
        }
        Ok(())
    }
}

impl MemberZones {
    /// Makes one attempt to find a zone. After `Unavailable`, a later attempt may succeed.
    pub async fn route(self: &Arc<Self>, name: &str, level: ConsistencyLevel) -> Result<Route> {
        if name == ROOT_ZONE {
            return self.route_to_root(level).await;
        }
        let (is_led, is_shared) = match self
            .table
            .borrow()
            .find(name)
            .filter(|it| !it.zone.unfinished)
        {
            Some(entry) if self.leads(entry) => (true, entry.zone.is_shared()),
            Some(entry) if entry.at.is_placed() => return Ok(Route::At(entry.at.leader)),
            _ => (false, false),
        };
        if !is_led {
            return match self.route_to_root(level.through()).await? {
                Route::Here(_) if self.knows(name) => Err(moving()),
                route => Ok(route),
            };
        }
        let owner = Owner::Member(Arc::clone(self));
        let entering = async {
            match is_shared {
                true => Box::pin(owner.enter_shared(name, level)).await,
                false => owner.enter(name, Some(level)).await,
            }
        };
        let open = tokio::select! {
            biased;
            open = entering => open?,
            () = self.until_lost(name) => return Err(moving()),
        };
        let is_current = self.table.borrow().get(&open.listed.id).is_some();
        let permit = open
            .zone
            .permit()
            .filter(|_| is_current && open.listed.is_shared() == is_shared)
            .ok_or_else(moving)?;
        Ok(Route::Here(Entered {
            zone: open.zone.clone(),
            open: Some(open),
            permit,
        }))
    }

    async fn route_to_root(&self, level: ConsistencyLevel) -> Result<Route> {
        let root = self.root.borrow().clone();
        let Some(zone) = root else {
            return self.cluster.leader().filter(|it| *it != self.id).map(Route::At).ok_or_else(|| {
                turned_away(
                    "this node cannot reach a leader; a majority of the cluster's voters, or its \
                     database, must be running and connected; see `nexus-node cluster status`",
                )
            });
        };
        if let Some(barrier) = &zone.services.gate {
            level.enter(&**barrier).await?;
        }
        let permit = zone.permit().ok_or_else(moving)?;
        Ok(Route::Here(Entered {
            zone,
            open: None,
            permit,
        }))
    }

    fn knows(&self, name: &str) -> bool {
        name == ROOT_ZONE || self.has_entry(name, |it| !it.zone.unfinished)
    }

    async fn until_lost(&self, name: &str) {
        let mut table = self.table.subscribe();
        drop(
            table
                .wait_for(|it| it.find(name).is_none_or(|it| it.at.leader != self.id))
                .await,
        );
    }

    /// Waits until this member's table is at least as new as another node's.
    pub async fn catch_up(&self, version: Version) -> Result<()> {
        let mut table = self.table.subscribe();
        let reached = timeout(PATIENCE, table.wait_for(|it| it.version >= version)).await;
        reached.map(drop).map_err(|_| {
            turned_away("this node does not hear from the leader of the root zone; see `nexus zones placement`")
        })
    }

    /// Finds the target of a mount.
    #[compile_once]
    pub(crate) async fn locate(
        self: &Arc<Self>,
        name: &str,
        level: ConsistencyLevel,
    ) -> Result<Located> {
        if !self.knows(name) {
            self.call_and_catch_up(RootCall::Version).await?;
        }
        Ok(match self.route_patiently(name, level).await? {
            Some(Route::Here(entered)) => Located::Here(entered.into_site()?),
            Some(Route::At(_)) => Located::Elsewhere,
            None => Located::Missing,
        })
    }

    /// Moves a zone to this node, and opens it. Returns `None` if there is no such zone.
    #[compile_once]
    pub(crate) async fn bring(self: &Arc<Self>, name: &str) -> Result<Option<OpenZone>> {
        let mut patience = Patience::default();
        loop {
            self.call_and_catch_up(RootCall::Bring(self.id, name.to_owned()))
                .await?;
            match self.route_patiently(name, ConsistencyLevel::now()).await? {
                Some(Route::Here(entered)) => return Ok(entered.open),
                // The zone was moved again before it could be opened here.
                Some(Route::At(_)) => {
                    let left = Error::unavailable("the zone did not stay on this node; try again");
                    patience.after(self, left.with("zone", name)).await?;
                }
                None => return Ok(None),
            }
        }
    }

    async fn route_patiently(
        self: &Arc<Self>,
        name: &str,
        level: ConsistencyLevel,
    ) -> Result<Option<Route>> {
        let mut patience = Patience::default();
        while self.knows(name) {
            match self.route(name, level).await {
                Ok(Route::Here(entered)) if entered.zone.app.zone_id != name => break,
                Ok(route) => return Ok(Some(route)),
                // The caller may have changed something already, so its client must not be told
                // that a retry is safe.
                Err(error) => patience
                    .after(self, error)
                    .await
                    .map_err(|it| in_zone(name, &it))?,
            }
        }
        Ok(None)
    }
}
