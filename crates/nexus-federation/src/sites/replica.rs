//! A zone whose Raft group spans sites.
//!
//! Every site authenticates its own callers and serves their reads. A follower forwards all other
//! requests to the leader with a description of the caller, so no key leaves a site. Another site
//! can therefore claim to be anybody, and nothing leads from such a zone to another but the
//! [mounts that this site has made](crate::mounts::at_sites).

use std::sync::Arc;

use nexus_api::crossing::Rewriter;
use nexus_api::path::join;
use nexus_api::{ListMounts, MountZone, UnmountZone, WatchTree, Whoami};
use nexus_dispatch::requests::{CheckReady, ExportArchive, Feed, InBucket, Watch};
use nexus_dispatch::{Answering, AnyAnswer, AnyRequest, Caller, Dispatcher, Items};
use nexus_kernel::{Error, Result};
use nexus_services::zones::ListedZone;
use nexus_types::objects::ListObjects;

use crate::mounts::entrance::check_watch;
use crate::mounts::itinerary::Itinerary;
use crate::mounts::mapping::{Mapping, Side, split_resource};
use crate::mounts::router::object_paths;
use crate::mounts::space::Space;
use crate::mounts::{feeds, globs, idempotency, names};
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
            "a zone with replicas at other sites cannot do this, because those sites could then \
             reach beyond it; do this in another zone, or without --zone",
        )
        .with("zone", &self.name))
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
            && !self.is_about_mounts(request)
    }

    /// Returns whether a request manages mounts or walks through them. They differ from site to site.
    fn is_about_mounts(&self, request: &AnyRequest) -> bool {
        let walks = request.get::<Items<WatchTree>>().is_some()
            || request.get::<InBucket<ListObjects>>().is_some();
        request.get::<MountZone>().is_some()
            || request.get::<UnmountZone>().is_some()
            || request.get::<ListMounts>().is_some()
            || walks && self.has_mounts()
    }
}

/// A follower's dispatcher for its own zone, while it routes a request that also leads through a mount.
struct ThroughLeader(Site);

impl Dispatcher for ThroughLeader {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        match self.0.state.is_for_leader(&request) {
            true => Box::pin(self.0.forward_part(caller, request)),
            false => self.0.own.dispatch(caller, request),
        }
    }
}

#[nexus_macros::compile_once]
impl Site {
    /// Forwards a request to the leader, unless it leads through a mount, which only this site can follow.
    pub(crate) async fn serve_as_follower(
        &self,
        caller: &Caller,
        mut request: AnyRequest,
    ) -> Result<AnyAnswer> {
        if !self.leads_through_mount(caller, &mut request).await? {
            return self.forward_to_leader(caller, request).await;
        }
        let site = Self {
            own: Arc::new(ThroughLeader(self.clone())),
            ..self.clone()
        };
        site.serve_here(caller, request).await
    }

    async fn leads_through_mount(&self, caller: &Caller, request: &mut AnyRequest) -> Result<bool> {
        if !self.state.has_mounts() || !request.policy.at_mount.crosses() {
            return Ok(false);
        }
        let mut paths = Vec::from_iter(object_paths(request).into_iter().map(|it| (it, false)));
        let (who, parts) = (&caller.context, request.parts());
        if !caller.via.is_empty()
            || parts
                .resource
                .is_some_and(|it| split_resource(it).is_some())
        {
            return Ok(true);
        }
        paths.extend(
            parts
                .paths
                .into_iter()
                .map(|(path, enters)| (path.clone(), enters)),
        );
        paths.extend(
            parts
                .globs
                .into_iter()
                .map(|glob| (globs::start_of(glob), true)),
        );
        let top = match who.principal.guest() {
            Some(guest) => self.state.mounted_directory(guest.directory).await?,
            None => "/".to_owned(),
        };
        for (path, enters) in paths {
            let path = join(&top, path.trim_start_matches('/'));
            if Space::locate(self, who, &path, &parts.at, enters)
                .await?
                .is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Forwards a request that has the paths and names of this zone. The leader expects a guest's own.
    async fn forward_part(&self, caller: &Caller, mut request: AnyRequest) -> Result<AnyAnswer> {
        let Some(guest) = caller.context.principal.guest() else {
            return self.forward_to_leader(caller, request).await;
        };
        let mapping = Arc::new(Mapping {
            outer: self.state.mounted_directory(guest.directory).await?,
            inner: "/".to_owned(),
            side: Side::Exit {
                home: guest.from.clone(),
            },
            _keeps: None,
        });
        let (rewrite, mut caller) = (request.rewrite, caller.clone());
        mapping.inward_request(&mut caller.context, &mut request)?;
        let answer = self.forward_to_leader(&caller, request).await;
        let mut answer = answer.map_err(|error| mapping.error(error))?;
        rewrite(&mut answer, &(mapping as Arc<dyn Rewriter>))?;
        Ok(answer)
    }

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
