//! Mounting and unmounting.
//!
//! A mount consists of three things in two zones, which are created in this order:
//!
//! 1. The mount's row, in the zone that gets the mount point.
//! 2. The reference, in the target.
//! 3. The mount point, whose commit makes the mount exist.
//!
//! An unmount marks the row as ended, and then removes the three in reverse order. Every step can be
//! repeated. A crash therefore never leaves a mount point without its reference, and the row tells
//! the [reconciler](crate::reconciling) what is left to remove.

use std::collections::HashSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use nexus_api::path::{join, shown};
use nexus_api::{MOUNT_DEPTH_MAX, MountZone, ROOT_ZONE, Role, UnmountZone, ZoneMount};
use nexus_fs::{At, Ino, normalize};
use nexus_kernel::{Error, Outcome, Result};
use nexus_macros::compile_once;
use nexus_service_api::guest::{ADMINS, PEER, mount_ended, qualify};
use nexus_service_api::{Context, Revocation};
use nexus_services::task::run_to_completion;

use crate::mapping::rebase;
use crate::records::{MountRecord, Reference, ReferenceKind, RootEntry, Target};
use crate::site::Site;

mod roots;

/// The zone and path at which an administrative request takes effect.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Place {
    pub site: Site,
    pub who: Context,
    pub path: String,
    /// The path as the caller wrote it.
    pub written: String,
    /// The mount points that lead from the caller's zone to this one.
    pub via: Vec<u64>,
    /// The user or agent whose composed root the path is in.
    pub root_of: Option<String>,
}

impl Place {
    /// Returns the record of a new mount at this place.
    #[nexus_macros::declare_send]
    pub(crate) async fn new_mount(
        &self,
        target: Target,
        directory: String,
        read_only: bool,
    ) -> Result<MountRecord> {
        let root = self.root_of.clone().map(|actor| RootEntry {
            actor,
            path: self.path.clone(),
        });
        Ok(MountRecord {
            ino: self.site.state.zone.reserve_inode().await?.0,
            reference: self.site.state.random(),
            target,
            directory,
            read_only,
            created_by: self.who.principal.actor(),
            // A composed root has no mount point, so its mounts begin when this flag is cleared.
            is_ended: root.is_some(),
            root,
            split: None,
            relaxed_writes: Arc::default(),
        })
    }

    pub(crate) fn describe(&self, mount: &MountRecord) -> ZoneMount {
        let mut described = mount.describe(self.written.clone());
        described.via.splice(..0, self.via.iter().copied());
        described
    }

    /// Performs the three steps of a mount. `attach` creates the reference.
    #[compile_once]
    pub(crate) async fn establish(
        &self,
        mount: MountRecord,
        attach: BoxFuture<'_, Result<()>>,
    ) -> Result<ZoneMount> {
        let (state, who) = (&self.site.state, &self.who);
        let _in_progress = state.begin(mount.ino);
        state.add_mount(who, mount.clone()).await?;
        match attach.await {
            Ok(()) => {}
            Err(error) if error.outcome() == Outcome::NotApplied => {
                state.remove_mount(who, mount.ino).await?;
                return Err(error);
            }
            Err(error) => return Err(self.site.abandon(who, &mount, error).await),
        }
        let made = match &mount.root {
            Some(entry) => self.site.add_to_root(who, mount.ino, entry).await,
            None => {
                state
                    .files(who)
                    .make_mount_point(&self.path, Ino(mount.ino))
                    .await
            }
        };
        match made {
            Ok(()) => Ok(self.describe(&mount)),
            // The mount point may exist. The reconciler will see whether it does.
            Err(error) if error.outcome() == Outcome::Unknown => Err(error),
            Err(error) => Err(self.site.abandon(who, &mount, error).await),
        }
    }

    /// Mounts a directory of another zone of this node, and gives the administrators a role in it.
    #[compile_once]
    async fn mount_zone(
        &self,
        name: &str,
        directory: &str,
        read_only: bool,
        role: Role,
    ) -> Result<ZoneMount> {
        let (site, state) = (&self.site, &self.site.state);
        site.check_root_administrator(&self.who).await?;
        let _topology = site.lock_topology().await?;
        let target = site.other(name).await?;
        let visitor = target.as_root_administrator(&self.who);
        let ino = target
            .state
            .shares
            .owned_directory(&visitor, directory)
            .await?;
        site.check_no_cycle(&target, self.root_of.is_none()).await?;
        let mount = self
            .new_mount(
                Target::Zone(name.to_owned()),
                directory.to_owned(),
                read_only,
            )
            .await?;
        let attach = target.attach(&visitor, &state.name, &mount, ino);
        let described = self.establish(mount.clone(), Box::pin(attach)).await?;
        let admins = |zone| format!("group:{}", qualify(zone, ADMINS));
        let subjects = match &self.root_of {
            Some(actor) => vec![crate::names::of_actor(actor, |id| qualify(&state.name, id))],
            None if self.via.is_empty() => vec![admins(&state.name)],
            None => vec![admins(&state.name), admins(ROOT_ZONE)],
        };
        for subject in subjects {
            let granted = target
                .state
                .shares
                .set_role(&visitor, (ino, &subject, role), true);
            granted.await.map_err(Error::outcome_unknown)?;
        }
        Ok(described)
    }
}

#[compile_once]
impl Site {
    /// Finds the zone that a path is in. Only a root administrator can manage a mounted zone from
    /// the tree above it.
    pub(crate) async fn place(&self, who: &Context, path: &str, enters: bool) -> Result<Place> {
        let written = normalize(path)?.to_owned();
        let mut place = Place {
            site: self.clone(),
            who: who.clone(),
            path: written.clone(),
            written,
            via: Vec::new(),
            root_of: None,
        };
        loop {
            let files = place.site.state.files(&place.who);
            let Some((point, rest)) = files.mount_on(&place.path, At::Latest, enters).await? else {
                return Ok(place);
            };
            let mount = place
                .site
                .state
                .mount(point.ino.0)
                .ok_or_else(mount_ended)?;
            let may_follow = place.via.len() < MOUNT_DEPTH_MAX
                && self.check_root_administrator(who).await.is_ok();
            let (Target::Zone(name), true) = (&mount.target, may_follow) else {
                return Err(Error::unsupported(
                    "the path is in a mounted zone, and this must be done in that zone; choose a \
                     path outside the mount",
                )
                .with("path", place.written));
            };
            place.site = self.other(name).await?;
            let state = &place.site.state;
            let reference = state
                .references
                .get(&mount.reference)
                .ok_or_else(mount_ended)?;
            place.path = rest;
            rebase(
                &mut place.path,
                "/",
                &state.mounted_directory(reference.directory).await?,
            );
            place.who = place.site.as_root_administrator(who);
            place.via.push(mount.ino);
        }
    }

    /// Like [`place`](Self::place), and checks that a mount point can be created there.
    pub(crate) async fn free_place(&self, who: &Context, path: &str) -> Result<Place> {
        let place = self.place(who, path, false).await?;
        place
            .site
            .state
            .files(&place.who)
            .check_mount_point(&place.path)
            .await?;
        Ok(place)
    }

    /// Checks that the caller could mount a new zone at `path`.
    ///
    /// # Errors
    ///
    /// As [`mount`](Self::mount).
    pub async fn check_mount_point(&self, who: &Context, path: &str) -> Result<()> {
        self.check_root_administrator(who).await?;
        self.free_place(who, path).await.map(drop)
    }

    /// Mounts a zone that was just created. The administrators of the tree become its owners.
    ///
    /// # Errors
    ///
    /// As [`mount`](Self::mount).
    pub async fn mount_new_zone(&self, who: &Context, name: &str, path: &str) -> Result<ZoneMount> {
        let place = self.free_place(who, path).await?;
        place.mount_zone(name, "/", false, Role::Owner).await
    }

    /// Mounts a directory of another zone or of a peer.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without the privilege, `AlreadyExists` if the path is taken, `NotFound`
    /// for an unknown source, and `InvalidArgument` if the mount would close a cycle.
    pub async fn mount(self, who: Context, request: MountZone) -> Result<ZoneMount> {
        run_to_completion(async move {
            let (name, directory) = request.source.split_once(':').unwrap_or((&request.source, "/"));
            let directory = join("/", directory.trim_start_matches('/'));
            let directory = normalize(&directory)?;
            let is_zone = name == ROOT_ZONE || self.node.zone_names().iter().any(|zone| zone == name);
            match self.check_administrator(&who).await {
                Err(refusal) if is_zone || request.root_of.is_some() => return Err(refusal),
                _ => self.state.shares.check_operator(&who.principal)?,
            }
            let place = match &request.root_of {
                Some(actor) => self.free_place_in_root(&who, actor, &request.path).await?,
                None => self.free_place(&who, &request.path).await?,
            };
            let peer = name.strip_prefix(PEER).unwrap_or(name);
            if request.source.starts_with('/') {
                place.mount_own_directory(&request.source, request.read_only).await
            } else if name == self.state.name && place.root_of.is_some() {
                place.mount_own_directory(directory, request.read_only).await
            } else if is_zone {
                let role = match (request.read_only, &place.root_of) {
                    (true, _) => Role::Viewer,
                    (false, Some(_)) => Role::Editor,
                    (false, None) => Role::Owner,
                };
                place.mount_zone(name, directory, request.read_only, role).await
            } else if place.site.state.peers.get(peer).is_some() {
                place.mount_offer(peer, directory, request.read_only).await
            } else {
                Err(Error::not_found(
                    "there is no zone or peer with this name; see `nexus zones list` and `nexus zones peers`",
                )
                .with("name", shown(name)))
            }
        })
        .await
    }

    /// Refuses a mount of this zone, and one through which this zone would contain itself.
    async fn check_no_cycle(&self, target: &Self, is_in_tree: bool) -> Result<()> {
        let (mut seen, mut ahead) = (HashSet::new(), vec![target.clone()]);
        while let Some(zone) = ahead.pop() {
            if zone.state.name == self.state.name {
                return Err(Error::invalid(
                    "a zone cannot be mounted inside itself, directly or through other zones; \
                     mount it elsewhere, or use a symbolic link",
                )
                .with("zone", &self.state.name));
            }
            let mounts = zone.state.mounts.all();
            for mount in mounts
                .values()
                .filter(|it| is_in_tree && it.root.is_none() && !it.is_ended)
            {
                if let Target::Zone(name) = &mount.target
                    && seen.insert(name.clone())
                {
                    ahead.extend(self.node.site(name).await?);
                }
            }
        }
        Ok(())
    }

    /// Adds the reference for a mount that the zone `holder` is making.
    pub(crate) async fn attach(
        &self,
        who: &Context,
        holder: &str,
        mount: &MountRecord,
        directory: u64,
    ) -> Result<()> {
        let reference = Reference {
            id: mount.reference.clone(),
            directory,
            holder: Some(holder.to_owned()),
            read_only: mount.read_only,
            created_by: who.principal.actor(),
            kind: ReferenceKind::Local,
            revocation: Revocation::default(),
        };
        let stored = self
            .state
            .references
            .put(who, &mount.reference, || Ok(reference));
        stored.await.map(drop)
    }

    /// Removes a mount point. It succeeds even if the target cannot be told yet.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without the privilege, and `InvalidArgument` if nothing is mounted there.
    pub async fn unmount(self, who: Context, request: UnmountZone) -> Result<ZoneMount> {
        run_to_completion(async move {
            let is_administrator = self.check_administrator(&who).await;
            if let Some(actor) = &request.root_of {
                is_administrator?;
                return self.remove_from_root(&who, actor, &request.path).await;
            }
            let place = self.place(&who, &request.path, false).await?;
            let (site, state) = (&place.site, &place.site.state);
            let stat = state
                .files(&place.who)
                .lstat(&place.path, At::Latest)
                .await?;
            if !stat.mount {
                return Err(
                    Error::invalid("this is not a mount point; see `nexus zones mounts`")
                        .with("path", place.written),
                );
            }
            let mount = state.mount(stat.ino.0);
            let has_joined = |mount: &Arc<MountRecord>| {
                matches!(mount.target, Target::Peer(_)) && mount.created_by == who.principal.actor()
            };
            match is_administrator {
                Err(refusal) if !mount.iter().all(has_joined) => return Err(refusal),
                _ => self.state.shares.check_operator(&who.principal)?,
            }
            let Some(mount) = mount else {
                state.zone.remove_mount_point(&place.who, stat.ino).await?;
                return Ok(ZoneMount {
                    path: place.written,
                    ..ZoneMount::default()
                });
            };
            let problem = site.end_mount(&place.who, &mount).await?;
            Ok(ZoneMount {
                problem,
                ..place.describe(&mount)
            })
        })
        .await
    }

    /// Ends a mount. Returns the reason if its reference could not be released yet, which the
    /// reconciler then retries.
    pub(crate) async fn end_mount(
        &self,
        who: &Context,
        mount: &MountRecord,
    ) -> Result<Option<String>> {
        let state = &self.state;
        if state.mount(mount.ino).is_some() {
            state
                .change_mount(who, mount.ino, |mount| mount.is_ended = true)
                .await?;
        }
        state.zone.remove_mount_point(who, Ino(mount.ino)).await?;
        if let Err(error) = self.release(mount).await {
            return Ok(Some(error.message().to_owned()));
        }
        state.remove_mount(who, mount.ino).await.map(|()| None)
    }

    /// Removes a mount's reference from its target.
    pub(crate) async fn release(&self, mount: &MountRecord) -> Result<()> {
        match &mount.target {
            Target::Zone(name) => match self.node.site(name).await? {
                Some(target) => {
                    target
                        .state
                        .remove_reference(&Context::system(), &mount.reference)
                        .await
                }
                None => Ok(()),
            },
            Target::Peer(name) => match self.peer(name) {
                Ok(peer) => peer.release(&mount.reference).await,
                Err(_) => Ok(()),
            },
            Target::Here => Ok(()),
        }
    }

    /// Removes what a failed mount has left, and returns its error.
    pub(crate) async fn abandon(&self, who: &Context, mount: &MountRecord, error: Error) -> Error {
        if let Err(error) = self.end_mount(who, mount).await {
            tracing::warn!(
                ?error,
                zone = self.state.name,
                "cannot remove a failed mount yet; will retry"
            );
        }
        error
    }
}
