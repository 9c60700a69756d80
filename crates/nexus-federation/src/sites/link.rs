//! The [`SiteLink`] that the mechanisms use. All messages pass through the root zone's node.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::{GetRevision, ROOT_ZONE};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use serde_json::Value;

use super::messages::{Payload, RAFT, RosterCall, SYNC};
use super::roster::Roster;
use crate::site::{Located, Site, WeakSite};
use crate::sites::mechanisms::{SiteId, SiteInfo, SiteLink};
use crate::transport::calls::{RootCall, encode};
use crate::transport::sent::Proto;

struct Link {
    home: WeakSite,
    zone: String,
    channel: u32,
}

impl Link {
    /// Returns the root zone if it is on this node, and otherwise the zone that can call it.
    async fn nearest(&self) -> Result<Site> {
        let home = (self.home)().ok_or_else(|| Error::unavailable("the zone has been closed"))?;
        Ok(match home.node.locate(ROOT_ZONE).await? {
            Located::Here(root) => {
                root.allow_moves();
                root
            }
            _ => home,
        })
    }
}

#[async_trait]
impl SiteLink for Link {
    fn zone(&self) -> &str {
        &self.zone
    }

    async fn sites(&self) -> Result<Vec<SiteInfo>> {
        let site = self.nearest().await?;
        if site.state.name == ROOT_ZONE {
            return Ok(site.roster(&self.zone).sites());
        }
        site.call_root(RootCall::Roster(self.zone.clone(), RosterCall::Sites))
            .await
    }

    async fn send(&self, to: SiteId, message: Bytes) -> Result<Bytes> {
        let (site, channel) = (self.nearest().await?, self.channel);
        if site.state.name == ROOT_ZONE {
            return site.roster(&self.zone).send(to, channel, message).await;
        }
        let call = RosterCall::Send {
            to,
            channel,
            body: Payload(message),
        };
        Ok(site
            .call_root::<Payload>(RootCall::Roster(self.zone.clone(), call))
            .await?
            .0)
    }
}

impl Site {
    /// Gives the zone's mechanisms their links. Call this when the zone begins to be served.
    pub fn attach_mechanisms(&self) {
        if let Ok(synchroniser) = self.synchroniser() {
            synchroniser.attach(self.link(&self.state.name, SYNC));
        }
        for zone in self.state.sites.zones() {
            self.roster(&zone).attach_consensus();
        }
    }

    /// Returns the names of the other sites that hold this zone.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the root zone cannot be reached.
    pub async fn other_sites(&self) -> Result<Vec<String>> {
        let link = self.link(&self.state.name, SYNC);
        let others = link.sites().await?.into_iter().filter(|it| !it.is_here);
        Ok(others.map(|it| it.name).collect())
    }

    fn link(&self, zone: &str, channel: u32) -> Arc<dyn SiteLink> {
        Arc::new(Link {
            home: self.node.downgrade(),
            zone: zone.to_owned(),
            channel,
        })
    }

    /// Lets the zone move to another node during a long wait. A located zone delays its move only
    /// until its first request has ended.
    pub(super) fn allow_moves(&self) {
        let caller = Caller::new(Context::system());
        drop(
            self.own
                .dispatch(&caller, AnyRequest::new(GetRevision::default())),
        );
    }
}

impl Roster {
    pub(super) fn attach_consensus(&self) {
        if let Ok(consensus) = self.consensus() {
            consensus.attach(self.root.link(&self.zone, RAFT));
        }
    }

    pub(super) fn first_site(&self) -> Option<String> {
        let group = self.group().ok()?;
        let first = group
            .members
            .values()
            .find(|it| it.is_first && !it.is_removed)?;
        Some(first.name.clone())
    }

    pub(super) fn sites(&self) -> Vec<SiteInfo> {
        let Ok(group) = self.group() else {
            return Vec::new();
        };
        let sites = group.current().into_iter().map(|(id, member)| SiteInfo {
            id,
            name: group.name(id),
            is_here: id == group.own,
            is_witness: member.is_witness,
        });
        sites.filter(|_| group.has(group.own)).collect()
    }

    #[compile_once]
    pub(crate) async fn answer(&self, call: RosterCall) -> Result<Value> {
        self.root.allow_moves();
        match call {
            RosterCall::Status => self.status().await.map(Proto).map(encode),
            RosterCall::FirstSite => Ok(encode(self.first_site())),
            RosterCall::Sites => Ok(encode(self.sites())),
            RosterCall::Send { to, channel, body } => self
                .send(to, channel, body.0)
                .await
                .map(Payload)
                .map(encode),
        }
    }
}
