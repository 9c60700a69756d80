//! Gives a restored zone the mode and the newer mounts of the zone that it replaces.
//!
//! A mount has a half in each of two zones, and a restore rolls back only one of them. This module
//! recreates the missing halves, and describes those that it cannot recreate.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::future::ok;
use nexus_api::Consistency;
use nexus_api::quoting::shell_word;
use nexus_fs::{At, Ino};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use serde_json::Value;

use crate::mounts::mounting::Place;
use crate::records::{MountRecord, Reference, ReferenceKind, Target};
use crate::site::Site;
use crate::transport::calls::{Call, encode};
use crate::transport::messages::{Replaced, ReplacedMount, ReplacedReference, RestoreCall};

#[compile_once]
impl Site {
    /// Describes this zone, which a restore is about to replace.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn before_restore(&self) -> Result<Replaced> {
        let state = &self.state;
        let mut replaced = Replaced {
            mode: state.mode(&self.node.mechanisms()),
            ..Replaced::default()
        };
        for reference in state.references.all().values() {
            if let Some((path, created)) = self.directory_of(reference).await? {
                let holder = reference.holder.as_deref().unwrap_or_default();
                replaced.references.push(ReplacedReference {
                    roles: state
                        .shares
                        .roles_from_mount(reference.directory, holder)
                        .await?,
                    reference: Reference::clone(reference),
                    path,
                    created,
                });
            }
        }
        for mount in state.mounts.all().values() {
            if let Some(path) = self.path_in_use(mount).await? {
                let peer = match &mount.target {
                    Target::Peer(name) => state.peers.get(name).map(Arc::unwrap_or_clone),
                    _ => None,
                };
                let mount = MountRecord::clone(mount);
                replaced.mounts.push(ReplacedMount { mount, path, peer });
            }
        }
        self.note_read_audits(&mut replaced).await?;
        Ok(replaced)
    }

    /// Completes the restore of `zone`, and returns what it has lost. A zone that `existed` has no
    /// description if it was damaged. Call this on the root zone.
    pub async fn after_restore(
        &self,
        zone: &str,
        existed: bool,
        replaced: Option<Replaced>,
    ) -> Vec<String> {
        let mut lost = Vec::new();
        let finishing = async {
            let holders = match &replaced {
                Some(replaced) => replaced.holders(),
                None if existed => BTreeSet::from_iter(self.all_zones().await?),
                None => BTreeSet::new(),
            };
            let has_sites = self
                .state
                .sites
                .group(zone)
                .is_some_and(|it| it.is_shared());
            let call = RestoreCall::TakeOver {
                replaced,
                has_sites,
            };
            lost = self.call::<Vec<String>>(zone, Call::Restore(call)).await?;
            for holder in holders {
                let call = Call::Restore(RestoreCall::BrokenMounts(zone.to_owned()));
                lost.extend(
                    self.try_call::<Vec<String>>(&holder, call)
                        .await?
                        .unwrap_or_default(),
                );
            }
            Ok::<_, Error>(())
        };
        if let Err(error) = finishing.await {
            lost.push(format!(
                "the zone is restored, but may lack its mode and its newer mounts; run `nexus zones \
                 status {zone}` and `nexus zones check` ({error})"
            ));
        }
        lost
    }

    pub(crate) async fn answer_restore_call(&self, call: RestoreCall) -> Result<Value> {
        let state = &self.state;
        match call {
            RestoreCall::TakeOver {
                replaced,
                has_sites,
            } => {
                state.check_not_shared()?;
                let mode = replaced.as_ref().map(|it| it.mode);
                let replaced = replaced.unwrap_or_default();
                let mut lost = self.keep_read_audits(&replaced).await?;
                lost.extend(self.keep_mounts(replaced).await?);
                lost.extend(self.keep_mode(mode, has_sites).await?);
                lost.extend(self.exchange_rules().await);
                Ok(encode(lost))
            }
            RestoreCall::BrokenMounts(of) => Ok(encode(self.broken_mounts(Some(of)).await)),
            RestoreCall::HasReference(id) => Ok(encode(state.references.get(&id).is_some())),
            RestoreCall::HandDown(id) => match state.mount_with(&id).filter(|it| it.is_subzone()) {
                Some(mount) => self.renew_rules(mount).await.map(encode),
                None => Ok(Value::Null),
            },
        }
    }

    /// Describes the mounts that their targets are known to lack, for one target or for all.
    pub(crate) async fn broken_mounts(&self, of: Option<String>) -> Vec<String> {
        let mut broken = Vec::new();
        for mount in self.state.mounts.all().values() {
            if let Target::Zone(target) = &mount.target
                && of.as_ref().is_none_or(|of| of == target)
                && let Ok(Some(path)) = self.path_in_use(mount).await
                && let call = Call::Restore(RestoreCall::HasReference(mount.reference.clone()))
                && let Ok(None | Some(false)) = self.try_call::<bool>(target, call).await
                && self.state.mount(mount.ino).is_some()
            {
                let (zone, mut words) = (&self.state.name, shell_word(&path));
                if let Some(root) = &mount.root {
                    words += &format!(" --for {}", shell_word(&root.actor));
                }
                broken.push(format!(
                    "{path} in the zone {zone} no longer leads to {target}:{}; run `nexus --zone \
                     {zone} zones unmount {words}`, and mount it again if you need it",
                    mount.directory
                ));
            }
        }
        broken
    }

    async fn keep_mode(
        &self,
        before: Option<Consistency>,
        has_sites: bool,
    ) -> Result<Option<String>> {
        let zone = &self.state.name;
        let in_backup = match self.state.sites.is_async.load(Ordering::Acquire) {
            true => Consistency::Async,
            false => self.state.mode(&self.node.mechanisms()),
        };
        if has_sites && in_backup != Consistency::Eventual {
            return Ok(Some(format!(
                "the zone no longer synchronises with its other sites, because the backup is from \
                 before it became eventual; `nexus zones consistency {zone} eventual` sends them its \
                 files as new writes, and `nexus zones leave {zone} --force` keeps it apart"
            )));
        }
        let mode = before.unwrap_or(in_backup);
        if mode == Consistency::Eventual && mode == in_backup {
            return Ok(None);
        }
        match self.set_mode(mode).await {
            Err(error) if mode == Consistency::Async => {
                self.set_mode(Consistency::Strong).await?;
                Ok(Some(format!(
                    "the zone was async, and is now strong: {error}"
                )))
            }
            set => set.map(|()| None),
        }
    }

    async fn keep_mounts(&self, replaced: Replaced) -> Result<Vec<String>> {
        let (_busy, mut lost) = (self.state.mark_busy(), Vec::new());
        for mount in &replaced.mounts {
            lost.extend(self.keep_mount(mount, &replaced).await?);
        }
        for reference in replaced.references {
            lost.extend(self.keep_reference(reference).await?);
        }
        lost.extend(self.broken_mounts(None).await);
        Ok(lost)
    }

    /// Renews the rules that this zone shares with its parent and its subzones, which a parent otherwise
    /// sends only when they change. Describes the failures, except those of broken mounts.
    async fn exchange_rules(&self) -> Vec<String> {
        let mut errors = Vec::new();
        if let Some(parent) = self.state.parent() {
            let call = Call::Restore(RestoreCall::HandDown(parent.reference));
            errors.extend(self.try_call::<()>(&parent.zone, call).await.err());
        }
        for mount in self.state.subzones() {
            errors.extend(self.renew_rules(mount).await.err());
        }
        errors.retain(|it| !matches!(it.kind(), Kind::PermissionDenied | Kind::NotFound));
        let problem = "a subzone may lack the quotas above it; restore again when all zones work";
        Vec::from_iter(errors.iter().map(|error| format!("{problem} ({error})")))
    }

    async fn renew_rules(&self, mount: Arc<MountRecord>) -> Result<()> {
        mount.handed_down.forget().await;
        self.hand_down(&mount).await?;
        self.renew_account(mount).await
    }

    /// Lets another zone's newer mount lead here again. If it cannot, that zone reports the mount.
    async fn keep_reference(&self, old: ReplacedReference) -> Result<Option<String>> {
        let (state, reference) = (&self.state, &old.reference);
        if state.references.get(&reference.id).is_some() {
            return Ok(None);
        }
        // The backup may have files that were removed so that the directory could be shared.
        if !matches!(reference.kind, ReferenceKind::Local) {
            let holder = reference.holder.as_deref().unwrap_or("an invited peer");
            return Ok(Some(format!(
                "the share of {} with {holder} is newer than the backup, and has ended; review the \
                 directory, and share it again",
                old.path
            )));
        }
        let created = self.directory_of(reference).await?.map(|it| it.1);
        if reference.directory == Ino::ROOT.0 || created == Some(old.created) {
            state
                .shares
                .replace_roles(reference.directory, &[], &old.roles)
                .await?;
            let system = Context::system();
            state
                .references
                .put(&system, &reference.id, || Ok(reference.clone()))
                .await?;
        }
        Ok(None)
    }

    /// Puts a newer mount back into this zone's tree, or says why that is impossible.
    async fn keep_mount(&self, old: &ReplacedMount, replaced: &Replaced) -> Result<Option<String>> {
        let (zone, mount, path) = (&self.state.name, &old.mount, &old.path);
        if let Some(restored) = self.state.mount_with(&mount.reference) {
            return Ok((mount.is_subzone() && !restored.is_subzone()).then(|| {
                let path = shell_word(path);
                format!(
                    "{path} is no longer a subzone; run `nexus --zone {zone} zones adopt {path}`"
                )
            }));
        }
        let why = match &mount.target {
            // Its roles were on the lost mount point, and the backup has its earlier files.
            Target::Zone(target) if mount.can_be_forked() => {
                self.release_in(target, mount.reference.clone()).await?;
                if mount.is_subfork() {
                    return Ok(None);
                }
                "it was split off after the backup".to_owned()
            }
            _ => match self.mount_again(old, replaced).await {
                Ok(()) => return Ok(None),
                Err(error) => error.message().to_owned(),
            },
        };
        let source = mount.describe(String::new()).source;
        Ok(Some(format!(
            "{source} keeps its files, but is no longer mounted at {path} in the zone {zone} ({why}); \
             mount it at a free path"
        )))
    }

    async fn mount_again(&self, old: &ReplacedMount, replaced: &Replaced) -> Result<()> {
        let (state, mount, who) = (&self.state, &old.mount, Context::system());
        // The backup may have an earlier mount at this path, which has since been unmounted.
        if mount.root.is_none()
            && let Ok(stat) = state.files(&who).lstat(&old.path, At::Latest).await
            && let Some(earlier) = state.mount(stat.ino.0).filter(|it| it.split.is_none())
            && !replaced
                .mounts
                .iter()
                .any(|it| it.mount.reference == earlier.reference)
        {
            self.end_mount(&who, &earlier).await?;
        }
        let topology = self.lock_topology().await?;
        match (&mount.target, old.peer.clone()) {
            (Target::Zone(name), _) => self.check_no_cycle(name, mount.root.is_none()).await?,
            (Target::Peer(name), Some(peer)) => {
                drop(state.peers.put(&who, name, || Ok(peer)).await?);
            }
            _ => {}
        }
        let place = Place {
            site: self.clone(),
            who,
            path: old.path.clone(),
            written: old.path.clone(),
            via: Vec::new(),
            root_of: mount.root.as_ref().map(|root| root.actor.clone()),
        };
        let new = place.new_mount(
            mount.target.clone(),
            mount.directory.clone(),
            mount.read_only,
        );
        let mut new = new.await?;
        (new.reference, new.created_by) = (mount.reference.clone(), mount.created_by.clone());
        place
            .establish(new, Box::pin(ok(())), Some(&topology))
            .await
            .map(drop)
    }

    /// Returns the path and the creation time of a reference's directory, if it is in the tree.
    async fn directory_of(&self, reference: &Reference) -> Result<Option<(String, i64)>> {
        let Some(path) = self.state.path_of(reference.directory).await? else {
            return Ok(None);
        };
        let files = self.state.files(&Context::system());
        let created = files.lstat(&path, At::Latest).await?.created;
        Ok(Some((path, created.0)))
    }

    /// Returns where a mount is, unless it has not begun or has ended.
    async fn path_in_use(&self, mount: &MountRecord) -> Result<Option<String>> {
        match &mount.root {
            _ if mount.is_ended => Ok(None),
            Some(root) => Ok(Some(root.path.clone())),
            None => self.state.path_of(mount.ino).await,
        }
    }
}

impl Replaced {
    /// Returns the zones that mounted the replaced zone.
    fn holders(&self) -> BTreeSet<String> {
        let references = self.references.iter().map(|it| &it.reference);
        let local = references.filter(|it| matches!(it.kind, ReferenceKind::Local));
        local.filter_map(|it| it.holder.clone()).collect()
    }
}
