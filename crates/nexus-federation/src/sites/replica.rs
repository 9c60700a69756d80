//! A zone whose Raft group spans sites.
//!
//! Every site authenticates its own callers and serves their reads. A follower forwards all other
//! requests to the leader with a description of the caller, so no key leaves a site. Another site
//! can therefore claim to be anybody, and nothing may lead from such a zone to another.

use std::sync::Arc;

use nexus_api::Whoami;
use nexus_dispatch::requests::{CheckReady, ExportArchive, Feed, Watch};
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller};
use nexus_kernel::{Error, Result};
use nexus_services::zones::ListedZone;

use crate::mounts::entrance::check_watch;
use crate::mounts::feeds;
use crate::mounts::idempotency;
use crate::mounts::itinerary::Itinerary;
use crate::mounts::names;
use crate::site::Site;
use crate::state::Federation;
use crate::transport::member::member_caller;

impl Federation {
    /// Records how this site takes part in the zone. `listed` is `None` for the root zone.
    #[must_use]
    pub fn listed_as(mut self, listed: Option<&ListedZone>, is_writable: bool) -> Self {
        self.joined_as = listed.and_then(|zone| zone.site.clone());
        if let Some(site) = &self.joined_as {
            self.zone.set_site(site);
        }
        self.is_confined = listed.is_some_and(|zone| zone.is_confined);
        self.is_read_only = !is_writable;
        self.leads_sites = listed
            .is_some_and(ListedZone::is_shared)
            .then_some(is_writable);
        self
    }

    /// Returns whether the zone's Raft group spans sites.
    #[must_use]
    pub const fn is_shared(&self) -> bool {
        self.leads_sites.is_some()
    }

    /// Returns whether the zone is [shared](Self::is_shared), and was opened here as a follower.
    #[must_use]
    pub fn follows(&self) -> bool {
        self.leads_sites == Some(false)
    }

    /// Returns whether this is a follower's copy within a cluster, which relays the current request.
    pub(crate) fn is_relaying(&self) -> bool {
        self.is_read_only && !self.is_shared() && Itinerary::is_relaying()
    }

    /// Refuses what would lead out of a [shared](Self::is_shared) zone.
    ///
    /// # Errors
    ///
    /// `Unsupported`.
    pub fn check_not_shared(&self) -> Result<()> {
        if !self.is_shared() {
            return Ok(());
        }
        Err(Error::unsupported(
            "a zone with replicas at other sites cannot use other zones, peers or sandboxes, because \
             those sites could then use them too; do this in another zone, or without --zone",
        ).with("zone", &self.name))
    }

    /// Refuses to run code or to contact other machines for a zone that other sites could change.
    ///
    /// # Errors
    ///
    /// `Unsupported`.
    pub fn check_not_confined(&self) -> Result<()> {
        self.check_not_shared()?;
        if !self.is_confined {
            return Ok(());
        }
        Err(Error::unsupported(
            "the zone has had replicas at other sites; check its keys, and run \
             `nexus zones leave` first",
        )
        .with("zone", &self.name))
    }

    pub(crate) fn is_for_leader(&self, request: &AnyRequest) -> bool {
        self.follows()
            && !request.policy.replica
            && request.get::<Whoami>().is_none()
            && request.get::<CheckReady>().is_none()
            && request.get::<ExportArchive>().is_none()
            // Any site can refuse a change across zones.
            && !crate::transactions::is_from_coordinator(request)
    }
}

#[nexus_macros::compile_once]
impl Site {
    pub(crate) async fn forward_to_leader(
        &self,
        caller: &Caller,
        mut request: AnyRequest,
    ) -> Result<AnyAnswer> {
        let (zone, header) = (&self.state.name, member_caller(&caller.context));
        let mut sent = caller.clone();
        // The header has this name.
        sent.context.on_behalf_of = None;
        if let Some(guest) = caller.context.principal.guest() {
            check_watch(&request)?;
            if !names::is_peer(&guest.from) {
                // Another member of this cluster may have packed the key already.
                idempotency::unpack(&mut sent);
                idempotency::pack(&mut sent);
            }
        }
        if let Some(watch) = request.get_mut::<Watch>() {
            watch.zone.take_if(|named| named == zone);
        }
        let mut answer = self.forward_as(zone, &header, sent, request).await?;
        if let Some(feed) = answer.get_mut::<Box<dyn Feed>>() {
            // Only a copy that is current knows whether the caller's key or mount was revoked.
            let (site, who) = (self.clone(), Arc::clone(&caller.context.principal));
            feeds::guard(feed, move || {
                let (site, who) = (site.clone(), Arc::clone(&who));
                Box::pin(async move {
                    site.node.confirm_leadership().await.map_err(|_| {
                        Error::unavailable(
                            "this site's copy of the zone is out of date; resume the watch",
                        )
                    })?;
                    who.check_in_force(|| site.state.clock.now()).map(|()| true)
                })
            });
        }
        Ok(answer)
    }
}
