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
//! the [reconciler](crate::mounts::reconciling) what is left to remove.

use std::collections::HashSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use nexus_api::path::{join, shown};
use nexus_api::{MountZone, ROOT_ZONE, Role, UnmountZone, ZoneMount};
use nexus_fs::{At, Ino, normalize};
use nexus_kernel::{Error, Outcome, Result};
use nexus_macros::compile_once;
use nexus_service_api::guest::{ADMINS, PEER, qualify};
use nexus_service_api::{Context, Revocation};
use nexus_services::task::run_to_completion;

use crate::mounts::lease::TopologyLease;
use crate::mounts::managing::Action;
use crate::records::{MountRecord, Reference, ReferenceKind, RootEntry, Target};
use crate::site::Site;
use crate::transport::calls::{Call, RoleChange};
use crate::transport::messages::NewMount;
use crate::transport::sent::SentContext;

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
            handed_down: Arc::default(),
        })
    }

    pub(crate) fn describe(&self, mount: &MountRecord) -> ZoneMount {
        let mut described = mount.describe(self.written.clone());
        described.via.splice(..0, self.via.iter().copied());
        described
    }

    /// Performs the three steps of a mount. `attach` creates the reference.
    pub(crate) async fn establish(
        &self,
        mount: MountRecord,
        attach: BoxFuture<'_, Result<()>>,
        topology: Option<&TopologyLease<'_>>,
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
        if let Some(topology) = topology
            && let Err(error) = topology.confirm().await
        {
            return Err(self.site.abandon(who, &mount, error).await);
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

    #[compile_once]
    pub(crate) async fn mount(&self, new: NewMount) -> Result<ZoneMount> {
        let _busy = self.site.state.mark_busy();
        if self.site.state.is_shared() {
            return self.mount_at_site(new).await;
        }
        let (directory, read_only) = (&new.directory, new.read_only);
        match &new.target {
            Target::Here => self.mount_own_directory(directory, read_only).await,
            Target::Zone(name) => self.mount_zone(name, directory, read_only, new.role).await,
            Target::Peer(name) if self.site.state.peers.get(name).is_some() => {
                self.mount_offer(name, directory, read_only).await
            }
            Target::Peer(name) => Err(Error::not_found(
                "there is no zone or peer with this name; see `nexus zones list` and \
                 `nexus zones peers`",
            )
            .with("name", shown(name))),
        }
    }

    pub(crate) async fn unmount(&self) -> Result<ZoneMount> {
        let (site, state) = (&self.site, &self.site.state);
        let stat = state.files(&self.who).lstat(&self.path, At::Latest).await?;
        if !stat.mount {
            return Err(
                Error::invalid("this is not a mount point; see `nexus zones mounts`")
                    .with("path", self.written.clone()),
            );
        }
        let mount = state.mount(stat.ino.0);
        let has_joined = |mount: &Arc<MountRecord>| {
            matches!(mount.target, Target::Peer(_))
                && mount.created_by == self.who.principal.actor()
        };
        match site.check_administrator(&self.who).await {
            Err(refusal) if !mount.iter().all(has_joined) => return Err(refusal),
            _ => state.shares.check_operator(&self.who.principal)?,
        }
        let Some(mount) = mount else {
            site.remove_mount_point(&self.who, stat.ino.0).await?;
            return Ok(ZoneMount {
                path: self.written.clone(),
                ..ZoneMount::default()
            });
        };
        if state.is_shared() {
            site.end_mount_at_sites(&self.who, &mount).await?;
            return Ok(self.describe(&mount));
        }
        let problem = site.end_mount(&self.who, &mount).await?;
        Ok(ZoneMount {
            problem,
            ..self.describe(&mount)
        })
    }

    /// Mounts a directory of another zone, and gives the administrators a role in it.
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
        let topology = site.lock_topology().await?;
        let (who, path) = (SentContext(self.who.clone()), directory.to_owned());
        let ino = site.call(name, Call::FindDirectory { who, path }).await?;
        site.check_no_cycle(name, self.root_of.is_none()).await?;
        let mount = self
            .new_mount(
                Target::Zone(name.to_owned()),
                directory.to_owned(),
                read_only,
            )
            .await?;
        let attach = Box::pin(site.attach_to(&self.who, name, &mount, ino));
        let described = self
            .establish(mount.clone(), attach, Some(&topology))
            .await?;
        let admins = |zone| format!("group:{}", qualify(zone, ADMINS));
        let subjects = match &self.root_of {
            Some(actor) => vec![crate::mounts::names::of_actor(actor, |id| {
                qualify(&state.name, id)
            })],
            None if self.via.is_empty() => vec![admins(&state.name)],
            None => vec![admins(&state.name), admins(ROOT_ZONE)],
        };
        for subject in subjects {
            let change = RoleChange {
                who: SentContext(self.who.clone()),
                reference: mount.reference.clone(),
                subject,
                role,
                is_granted: true,
            };
            let granted = site.call::<()>(name, Call::SetRole(change));
            granted.await.map_err(Error::outcome_unknown)?;
        }
        Ok(described)
    }
}

#[compile_once]
impl Site {
    /// Checks that the caller could mount a new zone at `path`.
    ///
    /// # Errors
    ///
    /// As [`mount`](Self::mount).
    pub async fn check_mount_point(&self, who: &Context, path: &str) -> Result<()> {
        self.check_root_administrator(who).await?;
        self.place(who, path)?
            .follow(Action::CheckMountPoint)
            .await
            .map(drop)
    }

    /// Mounts a zone that was just created. The administrators of the tree become its owners.
    ///
    /// # Errors
    ///
    /// As [`mount`](Self::mount).
    pub async fn mount_new_zone(&self, who: &Context, name: &str, path: &str) -> Result<ZoneMount> {
        let new = NewMount {
            target: Target::Zone(name.to_owned()),
            directory: "/".to_owned(),
            read_only: false,
            role: Role::Owner,
        };
        self.manage(who, path, Action::Mount(new)).await
    }

    /// Mounts a directory of another zone or of a peer.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without the privilege, `AlreadyExists` if the path is taken, `NotFound`
    /// for an unknown source, and `InvalidArgument` if the mount would close a cycle.
    pub async fn mount(self, who: Context, request: MountZone) -> Result<ZoneMount> {
        run_to_completion(async move {
            if request.root_of.is_some() || who.principal.is_from_other_site() {
                self.state.check_not_shared()?;
            }
            let new = self.resolve_source(&who, &request).await?;
            match &request.root_of {
                Some(actor) => {
                    let place = self.free_place_in_root(&who, actor, &request.path).await?;
                    place.mount(new).await
                }
                None => self.manage(&who, &request.path, Action::Mount(new)).await,
            }
        })
        .await
    }

    /// Finds out what a request wants to mount, and checks that the caller has the privilege for it.
    async fn resolve_source(&self, who: &Context, request: &MountZone) -> Result<NewMount> {
        let (source, is_in_root) = (&request.source, request.root_of.is_some());
        let (name, directory) = source.split_once(':').unwrap_or((source, "/"));
        let directory = join("/", directory.trim_start_matches('/'));
        let directory = normalize(&directory)?;
        let is_operator = self.state.shares.check_operator(&who.principal);
        // A caller without any privilege must not open zones. The list only selects its error.
        let is_zone = match is_operator {
            Ok(()) => !source.starts_with('/') && self.has_zone(name).await?,
            Err(_) => name == ROOT_ZONE || self.node.zone_names().iter().any(|zone| zone == name),
        };
        match self.check_administrator(who).await {
            Err(refusal) if is_zone || is_in_root => return Err(refusal),
            _ => is_operator?,
        }
        let (target, directory) = if source.starts_with('/') {
            (Target::Here, source.as_str())
        } else if name == self.state.name && is_in_root {
            (Target::Here, directory)
        } else if is_zone {
            (Target::Zone(name.to_owned()), directory)
        } else {
            let peer = name.strip_prefix(PEER).unwrap_or(name);
            (Target::Peer(peer.to_owned()), directory)
        };
        Ok(NewMount {
            target,
            directory: directory.to_owned(),
            read_only: request.read_only,
            role: match (request.read_only, is_in_root) {
                (true, _) => Role::Viewer,
                (false, true) => Role::Editor,
                (false, false) => Role::Owner,
            },
        })
    }

    /// Refuses a mount of this zone, and one through which this zone would contain itself.
    pub(crate) async fn check_no_cycle(&self, target: &str, is_in_tree: bool) -> Result<()> {
        let (mut seen, mut ahead) = (HashSet::new(), vec![target.to_owned()]);
        while let Some(zone) = ahead.pop() {
            if zone == self.state.name {
                return Err(Error::invalid(
                    "a zone cannot be mounted inside itself, directly or through other zones; \
                     mount it elsewhere, or use a symbolic link",
                )
                .with("zone", &self.state.name));
            }
            if is_in_tree && seen.insert(zone.clone()) {
                let call = Call::MountedZones {
                    also_in_roots: false,
                };
                let mounted = self.try_call::<Vec<String>>(&zone, call).await?;
                ahead.extend(mounted.unwrap_or_default());
            }
        }
        Ok(())
    }

    /// Adds the reference for a new mount to the zone `target`.
    pub(crate) async fn attach_to(
        &self,
        who: &Context,
        target: &str,
        mount: &MountRecord,
        directory: u64,
    ) -> Result<()> {
        let reference = Box::new(Reference {
            id: mount.reference.clone(),
            directory,
            holder: Some(self.state.name.clone()),
            read_only: mount.read_only,
            created_by: mount.created_by.clone(),
            kind: ReferenceKind::Local,
            revocation: Revocation::default(),
        });
        let who = SentContext(who.clone());
        self.call(target, Call::Attach { who, reference }).await
    }

    /// Adds the reference for a mount that a root administrator is making in another zone.
    pub(crate) async fn attach(&self, who: Context, mut reference: Reference) -> Result<()> {
        let (who, id) = (self.as_root_administrator(&who), reference.id.clone());
        reference.created_by = who.principal.actor();
        // A removed subzone that is mounted anew no longer belongs to its old place.
        self.is_removed(true).await?;
        let references = &self.state.references;
        // A repeated call keeps the revocation flag, which guests may already hold.
        let stored = || Ok(references.get(&id).map_or(reference, Arc::unwrap_or_clone));
        references.put(&who, &id, stored).await.map(drop)
    }

    /// Changes a role that comes with a mount, unless the mount has ended.
    pub(crate) async fn change_role(&self, change: RoleChange) -> Result<()> {
        let Some(reference) = self.state.references.get(&change.reference) else {
            return Ok(());
        };
        let who = self.as_root_administrator(&change.who.0);
        let grant = (reference.directory, &*change.subject, change.role);
        self.state
            .shares
            .set_role(&who, grant, change.is_granted)
            .await
    }

    /// Removes a mount point. It succeeds even if the target cannot be told yet.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` without the privilege, and `InvalidArgument` if nothing is mounted there.
    pub async fn unmount(self, who: Context, request: UnmountZone) -> Result<ZoneMount> {
        run_to_completion(async move {
            if let Some(actor) = &request.root_of {
                self.check_administrator(&who).await?;
                return self.remove_from_root(&who, actor, &request.path).await;
            }
            self.manage(&who, &request.path, Action::Unmount).await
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
        if mount.root.is_none() && !mount.is_subfork() {
            state.zone.note_ended_mount(Ino(mount.ino)).await?;
        }
        state.remove_mount(who, mount.ino).await.map(|()| None)
    }

    /// Removes a mount's reference from its target.
    async fn release(&self, mount: &MountRecord) -> Result<()> {
        // The mount may still exist for a node that has taken this zone over.
        self.node.confirm_leadership().await?;
        match &mount.target {
            // Only the site that made the mount can release it. Its reconciler does so at the latest.
            _ if self.state.is_shared() || !self.state.leads_on(mount) => Ok(()),
            Target::Zone(name) => self.release_in(name, mount.reference.clone()).await,
            Target::Peer(name) => match self.peer(name) {
                Ok(peer) => peer.release(&mount.reference).await,
                Err(_) => Ok(()),
            },
            Target::Here => Ok(()),
        }
    }

    pub(crate) async fn release_in(&self, zone: &str, reference: String) -> Result<()> {
        self.try_call::<()>(zone, Call::Release { reference })
            .await
            .map(drop)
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
