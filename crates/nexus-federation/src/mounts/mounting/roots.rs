//! Adds mounts to the composed root of a user or agent, and removes them.

use std::sync::Arc;

use nexus_api::{Role, StatPath, ZoneMount, ask};
use nexus_dispatch::ZoneClient;
use nexus_fs::normalize;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, guest};

use super::Place;
use crate::records::{MountRecord, RootEntry, RootRecord, Target};
use crate::site::Site;
use crate::transport::calls::{Call, RoleChange};
use crate::transport::sent::SentContext;

#[compile_once]
impl Place {
    /// Adds a directory of the zone's own tree to a composed root.
    pub(super) async fn mount_own_directory(
        &self,
        directory: &str,
        read_only: bool,
    ) -> Result<ZoneMount> {
        if self.root_of.is_none() {
            return Err(Error::invalid(
                "a zone cannot be mounted inside itself; name the source as ZONE:/path, or use a symbolic link",
            ));
        }
        let path = normalize(directory)?.to_owned();
        let tree = ZoneClient::new(Arc::new(self.site.clone()), self.who.clone());
        if !tree
            .call(ask!(StatPath { path: path.clone() }))
            .await?
            .is_dir()
        {
            return Err(Error::wrong_type("only a directory can be mounted").with("path", path));
        }
        let mount = self.new_mount(Target::Here, path, read_only).await?;
        self.establish(mount, Box::pin(std::future::ready(Ok(()))), None)
            .await
    }
}

#[compile_once]
impl Site {
    async fn actor_named(&self, name: &str) -> Result<String> {
        let actor = self.state.shares.full_name(name).await?;
        match actor.split_once(':') {
            Some(("user" | "agent", id)) if guest::split(id).is_none() => Ok(actor),
            _ => Err(Error::invalid(
                "only a user or an agent of this zone can have a composed root",
            )
            .with("name", actor)),
        }
    }

    fn mounts_of_root(&self, actor: &str, path: &str) -> Vec<Arc<MountRecord>> {
        let is_meant =
            |entry: &RootEntry| entry.actor == actor && (path == "/" || entry.path == path);
        let all = self.state.mounts.all();
        let mounts = all
            .values()
            .filter(|mount| !mount.is_ended && mount.root.as_ref().is_some_and(is_meant));
        mounts.cloned().collect()
    }

    fn check_free(&self, actor: &str, path: &str) -> Result<()> {
        if self.mounts_of_root(actor, path).is_empty() {
            return Ok(());
        }
        Err(
            Error::already_exists("this root already has a mount with this name; unmount it first")
                .with("path", path),
        )
    }

    pub(super) async fn free_place_in_root(
        &self,
        who: &Context,
        name: &str,
        path: &str,
    ) -> Result<Place> {
        let (actor, path) = (self.actor_named(name).await?, normalize(path)?);
        if path == "/" || path[1..].contains('/') {
            return Err(Error::invalid(
                "a mount in a composed root must be a single name below /, such as /docs",
            )
            .with("path", path));
        }
        self.check_free(&actor, path)?;
        Ok(Place {
            site: self.clone(),
            who: who.clone(),
            path: path.to_owned(),
            written: path.to_owned(),
            via: Vec::new(),
            root_of: Some(actor),
        })
    }

    /// The last step of a mount in a composed root.
    pub(super) async fn add_to_root(
        &self,
        who: &Context,
        ino: u64,
        entry: &RootEntry,
    ) -> Result<()> {
        let (state, _composing) = (&self.state, self.state.composing.lock().await);
        self.check_free(&entry.actor, &entry.path)?;
        if state.roots.get(&entry.actor).is_none() {
            state
                .roots
                .put(who, &entry.actor, || Ok(RootRecord {}))
                .await?;
        }
        state
            .change_mount(who, ino, |mount| mount.is_ended = false)
            .await
    }

    /// Takes back the role that a mount in a composed root came with, unless another one needs it.
    async fn revoke_role(&self, who: &Context, actor: &str, mount: &MountRecord) -> Result<()> {
        let Target::Zone(name) = &mount.target else {
            return Ok(());
        };
        let is_alike = |other: &Arc<MountRecord>| {
            other.ino != mount.ino
                && (&other.target, &other.directory, other.read_only)
                    == (&mount.target, &mount.directory, mount.read_only)
        };
        if !self.mounts_of_root(actor, "/").iter().any(is_alike) {
            let subject =
                crate::mounts::names::of_actor(actor, |id| guest::qualify(&self.state.name, id));
            let role = if mount.read_only {
                Role::Viewer
            } else {
                Role::Editor
            };
            let change = RoleChange {
                who: SentContext(who.clone()),
                reference: mount.reference.clone(),
                subject,
                role,
                is_granted: false,
            };
            self.try_call::<()>(name, Call::SetRole(change)).await?;
        }
        Ok(())
    }

    pub(super) async fn remove_from_root(
        &self,
        who: &Context,
        name: &str,
        path: &str,
    ) -> Result<ZoneMount> {
        let (state, path) = (&self.state, normalize(path)?);
        let actor = match state.roots.get(name) {
            Some(_) => name.to_owned(),
            None => self.actor_named(name).await?,
        };
        let _composing = state.composing.lock().await;
        let mounts = self.mounts_of_root(&actor, path);
        if state.roots.get(&actor).is_none() || mounts.is_empty() && path != "/" {
            return Err(Error::not_found(
                "there is no such mount in a composed root; see `nexus zones mounts --roots`",
            )
            .with("path", path));
        }
        let mut removed = ZoneMount::default();
        for mount in mounts {
            self.revoke_role(who, &actor, &mount).await?;
            let problem = self.end_mount(who, &mount).await?;
            removed = ZoneMount {
                problem,
                ..mount.describe(path.to_owned())
            };
        }
        if path == "/" {
            state.roots.remove(who, &actor).await?;
            state.route_roots()?;
            removed = ZoneMount {
                path: path.to_owned(),
                root_of: Some(actor),
                ..ZoneMount::default()
            };
        }
        Ok(removed)
    }

    /// Lists the mounts of all composed roots. A root without mounts is listed as `/`.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the zone.
    pub async fn list_roots(&self, who: &Context) -> Result<Vec<ZoneMount>> {
        self.state.shares.administer(who).await?;
        let mut all = Vec::new();
        for actor in self.state.roots.all().keys() {
            let mounts = self.mounts_of_root(actor, "/");
            let described = mounts
                .iter()
                .filter_map(|it| Some(it.describe(it.root.clone()?.path)));
            let mut described: Vec<_> = described.collect();
            described.sort_by(|one, other| one.path.cmp(&other.path));
            if described.is_empty() {
                described.push(ZoneMount {
                    path: "/".to_owned(),
                    root_of: Some(actor.clone()),
                    ..ZoneMount::default()
                });
            }
            all.extend(described);
        }
        Ok(all)
    }
}
