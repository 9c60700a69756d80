//! Mounts in a zone whose Raft group spans sites.
//!
//! Every site has the row and the mount point, and any site can forge them. They therefore permit
//! nothing: the permission is the reference, which is in the mounted zone. Its id ends with the name of
//! the site that made the mount, so a row cannot use the reference and conceal what kind it is. Such a
//! mount leads somewhere only at that site, is never a subzone, and its guests are believed no more
//! than those of a peer.
//!
//! The leader creates the row and the mount point in one call, and the reference comes last. A crash in
//! between leaves a mount that has ended, until an administrator unmounts it.

use futures::FutureExt;
use futures::future::ok;
use nexus_api::{ROOT_ZONE, ZoneMount};
use nexus_fs::Ino;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::guest::{ADMINS, SITE, qualify};
use nexus_service_api::{Context, Principal};
use serde_json::Value;

use crate::mounts::mounting::Place;
use crate::mounts::names;
use crate::records::{AT_SITE, MountRecord, Target};
use crate::site::Site;
use crate::state::Federation;
use crate::transport::calls::{Call, RoleChange, decode, encode};
use crate::transport::messages::{MountPointCall, NewMount};
use crate::transport::sent::SentContext;

impl Federation {
    /// Returns the name that this zone has for the root zone of this site.
    fn own_site(&self) -> String {
        let joined_as = self.joined_as.as_deref();
        joined_as.map_or_else(
            || ROOT_ZONE.to_owned(),
            |site| names::home_at_site(site, ROOT_ZONE),
        )
    }

    /// Returns whether a mount leads somewhere at this site.
    pub(crate) fn leads_on(&self, mount: &MountRecord) -> bool {
        match mount.site() {
            Some(site) => site == self.own_site(),
            None => !self.is_shared() || mount.target == Target::Here,
        }
    }

    /// Refuses a mount that another site has made, and a caller that another site has forwarded.
    pub(crate) fn check_may_cross(&self, who: &Principal, mount: &MountRecord) -> Result<()> {
        if self.leads_on(mount) && !who.is_from_other_site() {
            return Ok(());
        }
        let site = mount.site().and_then(|site| site.strip_prefix(SITE));
        Err(Error::unsupported(
            "a mount in a zone with several sites works only at the site that made it; send the \
             request to that site, or remove the mount with `nexus zones unmount`",
        )
        .with("site", nexus_api::path::shown(site.unwrap_or("the first")))
        .with("path", "/"))
    }
}

#[compile_once]
impl Site {
    /// Returns this zone with the permission to call the site's other zones, which only a caller that
    /// this site has authenticated can give.
    fn calling_out_for(&self, who: &Context) -> Result<Self> {
        if who.principal.is_from_other_site() {
            self.state.check_not_shared()?;
        }
        Ok(Self {
            may_call_out: true,
            ..self.clone()
        })
    }

    async fn call_leader(&self, call: MountPointCall) -> Result<Value> {
        let call = Call::MountPoint(Box::new(call));
        let reply = self.clone().run_for_this_site(call).await?;
        Ok(reply.unwrap_or_default())
    }

    pub(crate) async fn answer_mount_point_call(&self, call: MountPointCall) -> Result<Value> {
        match call {
            MountPointCall::Make {
                who,
                path,
                reference,
                new,
            } => {
                let place = self.place(&who.0, &path)?;
                let mut mount = place
                    .new_mount(new.target, new.directory, new.read_only)
                    .await?;
                mount.reference = reference;
                place.establish(mount.clone(), ok(()).boxed(), None).await?;
                Ok(encode(mount))
            }
            MountPointCall::Remove { who, ino } => {
                if let Some(mount) = self.state.mount(ino) {
                    self.end_mount(&who.0, &mount).await?;
                } else {
                    self.state.zone.remove_mount_point(&who.0, Ino(ino)).await?;
                }
                Ok(Value::Null)
            }
        }
    }

    /// Ends a mount at all sites. The reference goes first, so that no other site can keep it in use.
    pub(crate) async fn end_mount_at_sites(
        &self,
        who: &Context,
        mount: &MountRecord,
    ) -> Result<()> {
        let site = self.calling_out_for(who)?;
        if let Target::Zone(name) = &mount.target
            && self.state.leads_on(mount)
        {
            site.release_in(name, mount.reference.clone()).await?;
        }
        let removed = self.remove_mount_point(who, mount.ino).await;
        removed.map_err(Error::outcome_unknown)
    }

    /// Removes a mount point and any row of it, at the zone's leader.
    pub(crate) async fn remove_mount_point(&self, who: &Context, ino: u64) -> Result<()> {
        let who = SentContext(who.clone());
        let call = MountPointCall::Remove { who, ino };
        self.call_leader(call).await.map(drop)
    }
}

#[compile_once]
impl Place {
    /// Mounts a directory of one of this site's zones, and gives the administrators a role in it.
    pub(crate) async fn mount_at_site(&self, new: NewMount) -> Result<ZoneMount> {
        let (site, who) = (self.site.calling_out_for(&self.who)?, &self.who);
        let Target::Zone(name) = new.target.clone() else {
            return Err(Error::unsupported(
                "this site has no such zone, and a zone with replicas at other sites cannot mount a \
                 peer; see `nexus zones list`, or mount the peer in another zone, and that zone here",
            ));
        };
        site.check_root_administrator(who).await?;
        let topology = site.lock_topology().await?;
        let find = Call::FindDirectory {
            who: SentContext(who.clone()),
            path: new.directory.clone(),
        };
        let directory: u64 = site.call(&name, find).await?;
        site.check_no_cycle(&name, true).await?;
        let (own_site, role, read_only) = (site.state.own_site(), new.role, new.read_only);
        let reference = format!("{}{AT_SITE}{own_site}", site.state.random());
        let make = MountPointCall::Make {
            who: SentContext(who.clone()),
            path: self.path.clone(),
            reference: reference.clone(),
            new,
        };
        // The leader does not choose the terms of the reference.
        let mount = MountRecord {
            reference,
            read_only,
            target: Target::Zone(name.clone()),
            ..decode::<MountRecord>(site.call_leader(make).await?)?
        };
        let completing = async {
            site.attach_to(who, &name, &mount, directory).await?;
            topology.confirm().await?;
            for admins in [ADMINS.to_owned(), qualify(&own_site, ADMINS)] {
                let change = RoleChange {
                    who: SentContext(who.clone()),
                    reference: mount.reference.clone(),
                    subject: format!("group:{}", qualify(&site.state.name, &admins)),
                    role,
                    is_granted: true,
                };
                site.call::<()>(&name, Call::SetRole(change)).await?;
            }
            Ok::<_, Error>(())
        };
        let Err(error) = completing.await else {
            return Ok(self.describe(&mount));
        };
        Err(match site.end_mount_at_sites(who, &mount).await {
            Ok(()) => error,
            Err(_) => error
                .outcome_unknown()
                .with("next", "unmount the path, and mount it again"),
        })
    }
}
