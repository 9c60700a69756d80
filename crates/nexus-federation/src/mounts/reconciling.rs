//! The reconciler, which removes what an interrupted mount or unmount has left, and the check that
//! keeps a referenced zone from being destroyed.

use std::sync::atomic::Ordering;

use nexus_api::{ROOT_ZONE, Reconciled};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Expect};
use nexus_services::vault::StoredSecret;
use serde::{Deserialize, Serialize};

use crate::records::{MountRecord, PeerRecord, Reference, ReferenceKind, Target};
use crate::site::Site;
use crate::transport::calls::{Call, RootCall};
use crate::transport::sent::Proto;

/// The fact that names what keeps a zone from being destroyed.
pub(crate) const HELD_BY: &str = "held_by";

/// A reference that a zone holds, with all that is needed to release it once that zone is destroyed.
#[derive(Serialize, Deserialize)]
pub(crate) enum Held {
    InZone {
        name: String,
        reference: String,
    },
    /// The record's secret is not encrypted.
    AtPeer {
        name: String,
        record: PeerRecord,
        reference: String,
        #[serde(default)]
        incarnation: String,
    },
}

#[compile_once]
impl Site {
    /// Does the periodic work. The references are checked only until that succeeds once, because
    /// it opens other zones.
    pub async fn sweep(&self) {
        if self.state.follows() {
            return;
        }
        self.release_removed_mounts().await;
        self.sweep_inheritance().await;
        self.sweep_proposals().await;
        if let Err(error) = self.send_erase_notices().await {
            tracing::warn!(%error, "another zone still has earlier versions of a forgotten file; will retry");
        }
        self.report_grants(true).await;
        if !self.state.has_reconciled.swap(true, Ordering::AcqRel) {
            let mut report = Reconciled::default();
            self.reconcile_references(&mut report).await;
            self.state
                .has_reconciled
                .store(report.problems.is_empty(), Ordering::Release);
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
            None if mount.is_subzone() => self.state.last_way_to(mount.ino).await?.is_none(),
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
            // In a shared zone, the holder may be a zone at another site.
            (ReferenceKind::Local, Some(holder)) if !self.state.is_shared() => {
                let reference = reference.id.clone();
                Ok(self.try_call(holder, Call::Needs { reference }).await? == Some(true))
            }
            _ => Ok(true),
        }
    }

    /// Returns whether a mount of this zone still needs a reference.
    pub(crate) async fn needs(&self, reference: &str) -> Result<bool> {
        match self.state.mount_with(reference) {
            Some(mount) => Ok(!self.reconcile_mount(&mount).await?),
            None => Ok(false),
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
    pub(crate) async fn reconcile_all(&self, also_mounts: bool) -> Result<Reconciled> {
        let mut report = Reconciled::default();
        for name in self.all_zones().await? {
            match self
                .try_call::<Proto<Reconciled>>(&name, Call::Reconcile { also_mounts })
                .await
            {
                Ok(Some(Proto(part))) => {
                    report.removed += part.removed;
                    report.orphans.extend(part.orphans);
                    report.problems.extend(part.problems);
                }
                Ok(None) => {}
                Err(error) => report.problems.push(format!("{name}: {}", error.message())),
            }
        }
        Ok(report)
    }

    pub(crate) async fn all_zones(&self) -> Result<Vec<String>> {
        let mut names: Vec<String> = self.call_root(RootCall::ZoneNames).await?;
        names.insert(0, ROOT_ZONE.to_owned());
        Ok(names)
    }

    pub(crate) async fn reconcile_zone(&self, also_mounts: bool) -> Reconciled {
        let mut report = Reconciled::default();
        if also_mounts {
            self.reconcile_mounts(&mut report).await;
            self.reconcile_peers(&mut report).await;
            report.problems.extend(self.broken_mounts(None).await);
        }
        self.reconcile_references(&mut report).await;
        let is_unreferenced = self.state.references.all().is_empty();
        if self.state.name != ROOT_ZONE
            && (is_unreferenced || matches!(self.is_removed(false).await, Ok(true)))
        {
            report.orphans.push(self.state.name.clone());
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
                // A node that has taken this zone over may have mounted more.
                self.node.confirm_leadership().await?;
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

    /// Reconciles all zones now, and reports the zones that nothing refers to.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the root zone.
    pub async fn reconcile(&self, who: &Context) -> Result<Reconciled> {
        self.check_root_administrator(who).await?;
        self.reconcile_all(true).await
    }

    /// Checks that nothing refers to this zone, and returns the references that it holds.
    pub(crate) async fn prepare_destroy(&self) -> Result<Vec<Held>> {
        // If the parent does not answer, its reference stays, and is reported below.
        drop(self.is_removed(true).await);
        self.reconcile_references(&mut Reconciled::default()).await;
        if let Some(reference) = self.state.references.all().values().next() {
            let holder = reference.holder.as_deref().unwrap_or("an invitation");
            return Err(still_mounted(&self.state.name, holder));
        }
        self.record_all_departures().await?;
        self.resolve_participants().await?;
        let mounts = self.state.mounts.all();
        let incarnation = match self.state.is_copy || self.state.peers.all().is_empty() {
            true => String::new(),
            false => self.stated_incarnation().await?,
        };
        Ok(mounts
            .values()
            .filter_map(|it| self.held_by(it, &incarnation))
            .collect())
    }

    fn held_by(&self, mount: &MountRecord, incarnation: &str) -> Option<Held> {
        let reference = mount.reference.clone();
        match mount.target.clone() {
            Target::Zone(name) => Some(Held::InZone { name, reference }),
            Target::Peer(name) => {
                let mut record = PeerRecord::clone(&*self.state.peers.get(&name)?);
                let secret = self.state.reveal(&record.secret);
                let secret = secret.inspect_err(|error| warn_unreleased(&self.state.name, error));
                record.secret = StoredSecret::Plain(secret.ok()?);
                Some(Held::AtPeer {
                    name,
                    record,
                    reference,
                    incarnation: incarnation.to_owned(),
                })
            }
            Target::Here => None,
        }
    }

    /// Returns whether a failed call means that the zone is damaged. A zone whose node is only out of
    /// reach may have shares and mounts that nobody else knows of.
    fn is_damage(&self, zone: &str, error: &Error) -> bool {
        match error.kind() {
            Kind::Corrupt => true,
            _ => error.fact(HELD_BY).is_none() && (!self.has_members() || self.node.is_lost(zone)),
        }
    }

    /// Checks that nothing refers to the zone `name`, and returns the references that it holds.
    async fn check_unreferenced(&self, name: &str) -> Result<Vec<Held>> {
        match self.try_call(name, Call::PrepareDestroy).await {
            Err(error) if self.is_damage(name, &error) => {}
            held => return held.map(Option::unwrap_or_default),
        }
        // A damaged zone must remain destroyable, so ask the zones that could mount it.
        for other in self.all_zones().await? {
            let call = Call::MountedZones {
                also_in_roots: true,
            };
            match self.try_call::<Vec<String>>(&other, call).await {
                Ok(Some(mounted)) if mounted.iter().any(|zone| zone == name) => {
                    return Err(still_mounted(name, &other));
                }
                Err(error) if other != name && !self.is_damage(&other, &error) => {
                    return Err(error);
                }
                _ => {}
            }
        }
        Ok(Vec::new())
    }

    /// Removes the roles that the users of a destroyed zone have in other zones, before its name is used
    /// again. Until then the roles are kept for a restore of the zone. Call this on the root zone.
    /// Returns whether a destroyed zone had the name.
    ///
    /// # Errors
    ///
    /// `Unavailable` if a zone that may have such roles cannot be reached.
    pub async fn prepare_zone_name(&self, name: &str) -> Result<bool> {
        let (settings, tombstone) = (self.state.zone.settings(), tombstone(name));
        match settings.get(&tombstone).await {
            Ok(Some(_)) => {}
            Err(error) if error.kind() != Kind::InvalidArgument => return Err(error),
            _ => return Ok(false),
        }
        let zones = self.all_zones().await?;
        if zones.iter().any(|zone| zone == name) {
            return Ok(false);
        }
        for zone in zones {
            let home = name.to_owned();
            if let Err(error) = self
                .try_call::<()>(&zone, Call::ForgetGuests { home })
                .await
                && !self.node.is_lost(&zone)
            {
                return Err(Error::unavailable(format!(
                    "a destroyed zone had this name, and the roles of its users cannot be removed from \
                     the zone {zone}; try again when that zone works, or choose another name"
                ))
                .with("cause", error.message()));
            }
        }
        settings.put(&tombstone, None, Expect::Any).await?;
        Ok(true)
    }

    pub(crate) async fn forget_guests(&self, home: String) -> Result<()> {
        let system = Context::system();
        self.state.shares.forget_guests(&system, &home).await?;
        self.state.inheritance.note_change();
        self.hand_down_to_all().await;
        Ok(())
    }

    /// Releases the references that a destroyed zone held. A local reference that remains is removed
    /// by its zone's reconciler, and a peer's operator can end a remote one.
    async fn release_all(&self, zone: &str, held: Vec<Held>) {
        for held in held {
            let released = match held {
                Held::InZone { name, reference } => self.release_in(&name, reference).await,
                Held::AtPeer {
                    name,
                    record,
                    reference,
                    incarnation,
                } => {
                    self.former_peer(name, record, incarnation)
                        .release(&reference)
                        .await
                }
            };
            if let Err(error) = released {
                warn_unreleased(zone, &error);
            }
        }
    }
}

impl Site {
    /// Runs `destroy` if nothing refers to the zone `name`, and then releases the references that
    /// the zone held. Call this on the root zone.
    ///
    /// # Errors
    ///
    /// `Conflict` while the zone is mounted or shared, and the errors of `destroy`.
    pub async fn destroy_unreferenced<T>(
        &self,
        name: &str,
        destroy: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let topology = self.state.topology.lock().await;
        self.roster(name).check_unshared()?;
        let held = self.check_unreferenced(name).await?;
        if self.node.zone_names().iter().any(|zone| zone == name) {
            let (settings, empty) = (self.state.zone.settings(), Some(bytes::Bytes::new()));
            settings.put(&tombstone(name), empty, Expect::Any).await?;
        }
        let destroyed = destroy.await?;
        // An open invitation must not lead to a later zone with the same name.
        self.roster(name).forget().await?;
        drop(topology);
        self.release_all(name, held).await;
        Ok(destroyed)
    }
}

/// Returns the setting by which the root zone remembers that a zone with this name was destroyed.
fn tombstone(zone: &str) -> String {
    format!("destroyed-zones/{zone}")
}

fn warn_unreleased(zone: &str, error: &Error) {
    tracing::warn!(?error, zone, "cannot release a mount of a destroyed zone");
}

fn still_mounted(zone: &str, holder: &str) -> Error {
    Error::conflict(format!(
        "the zone is still mounted or shared; unmount it first, and see `nexus --zone {zone} zones shares`"
    ))
    .with("zone", zone)
    .with(HELD_BY, holder)
}
