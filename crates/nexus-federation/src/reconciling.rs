//! The reconciler, which removes what an interrupted mount or unmount has left, and the check that
//! keeps a referenced zone from being destroyed.

use std::sync::atomic::Ordering;

use nexus_api::{ROOT_ZONE, Reconciled};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use crate::records::{MountRecord, Reference, ReferenceKind, Target};
use crate::site::Site;

#[compile_once]
impl Site {
    /// Does the periodic work. The references are checked only once, because that opens other zones.
    pub async fn sweep(&self) {
        self.release_removed_mounts().await;
        if !self.state.has_reconciled.swap(true, Ordering::AcqRel) {
            let mut report = Reconciled::default();
            self.reconcile_references(&mut report).await;
            self.log(&report);
        }
    }

    /// Ends the mounts whose mount points are gone.
    pub(crate) async fn release_removed_mounts(&self) {
        let mut report = Reconciled::default();
        self.reconcile_mounts(&mut report).await;
        self.log(&report);
    }

    fn log(&self, report: &Reconciled) {
        for problem in &report.problems {
            tracing::warn!(
                zone = self.state.name,
                problem,
                "cannot finish an unmount yet; will retry"
            );
        }
    }

    async fn is_leftover(&self, mount: &MountRecord) -> Result<bool> {
        // The row is read again, because the mount may have been completed since it was listed.
        Ok(match mount.root {
            _ if self.state.is_in_progress(mount.ino) => false,
            _ if self.state.mount(mount.ino).is_none() => true,
            Some(_) => false,
            None => self.state.path_of(mount.ino).await?.is_none(),
        })
    }

    /// Ends a mount if it is a leftover, and returns whether it was.
    async fn reconcile_mount(&self, mount: &MountRecord) -> Result<bool> {
        if !self.is_leftover(mount).await? {
            return Ok(false);
        }
        match self.end_mount(&Context::system(), mount).await? {
            None => Ok(true),
            Some(problem) => Err(Error::unavailable(problem)),
        }
    }

    async fn reconcile_mounts(&self, report: &mut Reconciled) {
        for mount in self.state.mounts.all().values() {
            let source = || mount.describe(String::new()).source;
            match self.reconcile_mount(mount).await {
                Ok(was_removed) => report.removed += u64::from(was_removed),
                Err(error) => report
                    .problems
                    .push(format!("{}: {}", source(), error.message())),
            }
        }
    }

    /// Returns whether a reference is still needed. A mount's row is created before its reference
    /// and removed after it, so a reference without a row can never be used again.
    async fn is_needed(&self, reference: &Reference) -> Result<bool> {
        match (&reference.kind, &reference.holder) {
            (ReferenceKind::Invited(invited), _) => Ok(invited.expires > self.state.clock.now().0),
            (ReferenceKind::Local, Some(holder)) => {
                let Some(holder) = self.node.site(holder).await? else {
                    return Ok(false);
                };
                match holder.state.mount_with(&reference.id) {
                    Some(mount) => Ok(!holder.reconcile_mount(&mount).await?),
                    None => Ok(false),
                }
            }
            _ => Ok(true),
        }
    }

    async fn reconcile_references(&self, report: &mut Reconciled) {
        for (id, reference) in self.state.references.all().iter() {
            let removed = async {
                if self.is_needed(reference).await? {
                    return Ok(false);
                }
                // An invitation may have been accepted at the last moment.
                let _sharing = self.state.sharing.lock().await;
                let now = self.state.references.get(id);
                if now.is_some_and(|now| matches!(now.kind, ReferenceKind::Accepted { .. })) {
                    return Ok(false);
                }
                self.state
                    .remove_reference(&Context::system(), id)
                    .await
                    .map(|()| true)
            };
            match removed.await {
                Ok(was_removed) => report.removed += u64::from(was_removed),
                Err(error) => {
                    report
                        .problems
                        .push(format!("{}: {}", self.state.name, error.message()));
                }
            }
        }
    }

    /// Reconciles the references of every zone, and with `also_mounts` their mounts and peers too.
    pub(crate) async fn reconcile_all(&self, also_mounts: bool) -> Reconciled {
        let mut report = Reconciled::default();
        for name in [ROOT_ZONE.to_owned()]
            .into_iter()
            .chain(self.node.zone_names())
        {
            let site = match self.node.site(&name).await {
                Ok(Some(site)) => site,
                Ok(None) => continue,
                Err(error) => {
                    report.problems.push(format!("{name}: {}", error.message()));
                    continue;
                }
            };
            if also_mounts {
                site.reconcile_mounts(&mut report).await;
                site.reconcile_peers(&mut report).await;
            }
            site.reconcile_references(&mut report).await;
            if name != ROOT_ZONE && site.state.references.all().is_empty() {
                report.orphans.push(name);
            }
        }
        report
    }

    /// Releases the shares that a peer still counts as mounted here, although they are not. A
    /// delayed message or a restore of this zone leaves such a share.
    async fn reconcile_peers(&self, report: &mut Reconciled) {
        for name in self.state.peers.all().keys() {
            let released = async {
                let peer = self.peer(name)?;
                let attached = peer.describe().await?.attached;
                for id in attached
                    .iter()
                    .filter(|id| self.state.mount_with(id).is_none())
                {
                    peer.release(id).await?;
                    report.removed += 1;
                }
                Ok::<_, Error>(())
            };
            if let Err(error) = released.await {
                report
                    .problems
                    .push(format!("peer.{name}: {}", error.message()));
            }
        }
    }

    /// Reconciles all zones of the node now, and reports the zones that nothing refers to.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the root zone.
    pub async fn reconcile(&self, who: &Context) -> Result<Reconciled> {
        self.check_root_administrator(who).await?;
        Ok(self.reconcile_all(true).await)
    }

    /// Checks that nothing refers to the zone `name`. Returns the zone if it can be opened.
    async fn check_unreferenced(&self, name: &str) -> Result<Option<Self>> {
        let Ok(site) = self.node.site(name).await else {
            // A damaged zone must remain destroyable, so ask the zones that could mount it.
            for other in [ROOT_ZONE.to_owned()]
                .into_iter()
                .chain(self.node.zone_names())
            {
                let holder = self.node.site(&other).await.ok().flatten();
                let mounts = holder
                    .map(|holder| holder.state.mounts.all())
                    .unwrap_or_default();
                if mounts
                    .values()
                    .any(|it| !it.is_ended && it.target == Target::Zone(name.to_owned()))
                {
                    return Err(still_mounted(name, &other));
                }
            }
            return Ok(None);
        };
        if let Some(site) = &site {
            site.reconcile_references(&mut Reconciled::default()).await;
            if let Some(reference) = site.state.references.all().values().next() {
                return Err(still_mounted(
                    name,
                    reference.holder.as_deref().unwrap_or("an invitation"),
                ));
            }
        }
        Ok(site)
    }

    /// Releases the references that this zone held, after it was destroyed. A local reference that
    /// remains is removed by its zone's reconciler, and a peer's operator can end a remote one.
    async fn release_all(&self) {
        for mount in self.state.mounts.all().values() {
            if let Err(error) = self.release(mount).await {
                tracing::warn!(
                    ?error,
                    zone = self.state.name,
                    "cannot release a mount of a destroyed zone"
                );
            }
        }
    }
}

impl Site {
    /// Runs `destroy` if nothing refers to the zone `name`, and then releases the references that
    /// the zone held.
    ///
    /// # Errors
    ///
    /// `Conflict` while the zone is mounted or shared, and the errors of `destroy`.
    pub async fn destroy_unreferenced<T>(
        &self,
        name: &str,
        destroy: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let topology = self.lock_topology().await?;
        let doomed = self.check_unreferenced(name).await?;
        let destroyed = destroy.await?;
        drop(topology);
        if let Some(doomed) = doomed {
            doomed.release_all().await;
        }
        Ok(destroyed)
    }
}

fn still_mounted(zone: &str, holder: &str) -> Error {
    Error::conflict(format!(
        "the zone is still mounted or shared; unmount it first, and see `nexus --zone {zone} zones shares`"
    ))
    .with("zone", zone)
    .with("held_by", holder)
}
