//! Subzones: zones that were split off for capacity, and keep following the rules above them.
//!
//! A subzone stores a copy of the [`Rules`] that are in force at its mount point, and enforces them
//! itself. Its parent hands them down after each change, and again before a request crosses if that has
//! failed. The request carries their [`Version`], so a subzone with an older copy serves nobody.
//! Requests that come another way wait until a subzone that has been opened has asked its parent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::{FutureExt, StreamExt, stream};
use nexus_dispatch::crossing::promptly;
use nexus_fs::Ino;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;
use serde_json::Value;

use crate::mounts::mapping::rebase;
use crate::mounts::names;
use crate::mounts::router::merging::{ZONES_AT_ONCE, is_closed};
use crate::mounts::rules::{Gap, Inherited, Parent, ROW, Receipt, Rules, Stamp, Subzone, Version};
use crate::records::MountRecord;
use crate::site::{InheritableRules, Site};
use crate::state::Federation;
use crate::transport::calls::Call;

impl Federation {
    /// Returns the zone whose rules this one follows, if it is a subzone.
    #[must_use]
    pub fn parent(&self) -> Option<Parent> {
        let parent = self.inheritance.row.get(ROW)?.rules.parent.clone();
        self.references.get(&parent.reference).map(|_| parent)
    }

    /// Returns the mounts of this zone's own subzones, including the [removed](super::removal) ones.
    pub(crate) fn subzones(&self) -> Vec<Arc<MountRecord>> {
        let mounts = self.mounts.all();
        let subzones = mounts.values().filter(|it| it.is_subzone() && !it.is_ended);
        subzones.cloned().collect()
    }

    /// Returns the subzone of this zone that a mount of any kind leads into.
    pub(crate) fn subzone_at(&self, mount: &MountRecord) -> Option<Arc<MountRecord>> {
        let mounts = self.mounts.all();
        let mut subzones = mounts.values().filter(|it| it.is_subzone() && !it.is_ended);
        subzones.find(|it| it.target == mount.target).cloned()
    }

    /// Returns the parent if this subzone may have missed a change of its rules, and is able to ask.
    pub(crate) fn unconfirmed_parent(&self) -> Option<Parent> {
        let is_confirmed = self.inheritance.is_confirmed.load(Ordering::Acquire);
        if is_confirmed || self.is_read_only || self.is_shared() {
            return None;
        }
        self.parent()
    }

    pub(crate) fn stamp(&self) -> Result<Stamp> {
        let (roles, moves) = self.shares.stamp()?;
        Ok((
            roles,
            moves,
            self.inheritance.changes.load(Ordering::Acquire),
        ))
    }
}

#[compile_once]
impl Site {
    fn kinds_of_rules(&self) -> Vec<Arc<dyn InheritableRules>> {
        // A follower enforces only roles, and any site of a shared zone could forge the others.
        if self.state.is_read_only || self.state.is_shared() {
            return Vec::new();
        }
        let mut kinds = self.node.inheritable_rules();
        kinds.push(Arc::new(super::placement::PlacementRules));
        kinds.push(Arc::new(super::quotas::QuotaRules));
        kinds.push(Arc::new(super::read_audit::ReadAuditRules));
        kinds.push(Arc::new(super::retention::RetentionRules));
        kinds
    }

    async fn rules_at(&self, mount: &MountRecord, zone: String) -> Result<Inherited> {
        let state = &self.state;
        let revision = state.files(&Context::system()).revision().await?.0;
        let (path, chain) = state
            .last_way_to(mount.ino)
            .await?
            .ok_or_else(mount_ended)?;
        let roles = state
            .shares
            .roles_for_subzone(&chain, &|id| names::abroad(&state.name, id))?;
        let mut parent = Parent {
            zone: state.name.clone(),
            path: path.clone(),
            full_path: path.clone(),
            reference: mount.reference.clone(),
        };
        if let Some(above) = state.parent() {
            rebase(&mut parent.full_path, "/", &above.full_path);
        }
        let (subzone, mut others) = (Subzone { zone, path, chain }, BTreeMap::new());
        for kind in self.kinds_of_rules() {
            others.insert(
                kind.name().to_owned(),
                kind.hand_down(self, &subzone).await?,
            );
        }
        let mut digest = [0; 8];
        blake3::Hasher::new()
            .update(roles.join("\n").as_bytes())
            .finalize_xof()
            .fill(&mut digest);
        Ok(Inherited {
            rules: Rules {
                parent,
                roles,
                others,
            },
            version: Version {
                revision,
                digest: u64::from_le_bytes(digest),
            },
            replaces: None,
        })
    }

    /// Ensures that a subzone has the present rules, and returns their version. It sends nothing unless
    /// they have changed.
    pub(crate) async fn hand_down(&self, mount: &MountRecord) -> Result<Version> {
        let (known, stamp) = (&mount.handed_down, self.state.stamp()?);
        let unchanged = || known.checked.lock().filter(|(then, _)| *then == stamp);
        if let Some((_, version)) = unchanged() {
            return Ok(version);
        }
        let mut sent = known.sent.lock().await;
        if let Some((_, version)) = unchanged() {
            return Ok(version);
        }
        let zone = mount.label().ok_or_else(mount_ended)?;
        let now = self.rules_at(mount, zone.clone()).await?;
        // If the call below fails, the subzone may have either set of rules.
        let held = match sent.take() {
            Some(before) if before.rules == now.rules => before,
            _ if self.state.is_read_only => now,
            _ => {
                let (grants, gaps) = self
                    .call::<Receipt>(&zone, Call::Inherit(Box::new(now.clone())))
                    .await?;
                *known.gaps.lock() = gaps;
                self.state
                    .shares
                    .set_grants_inside(mount.ino, &self.state.name, &grants)
                    .await?;
                now
            }
        };
        let version = sent.insert(held).version;
        *known.checked.lock() = Some((stamp, version));
        Ok(version)
    }

    /// On a follower, ensures that the leader has handed down the rules that only it knows. One call is
    /// enough for them, because a change of hooks or quotas reopens the follower's copy of the zone.
    pub(crate) async fn confirm_handed_down(&self, mount: &MountRecord) -> Result<()> {
        let revision = Some(self.hand_down(mount).await?.revision);
        promptly(async {
            let mut confirmed = mount.handed_down.confirmed.lock().await;
            if *confirmed != revision {
                let (mount, again) = (mount.ino, false);
                self.call::<()>(&self.state.name, Call::HandDown { mount, again })
                    .await?;
                *confirmed = revision;
            }
            Ok(())
        })
        .await
    }

    /// Answers [`Call::HandDown`].
    pub(crate) async fn hand_down_for_follower(&self, mount: u64, again: bool) -> Result<()> {
        let mount = self
            .state
            .mount(mount)
            .filter(|it| it.is_subzone())
            .ok_or_else(mount_ended)?;
        if again {
            mount.handed_down.forget().await;
        }
        // The follower may have seen the commit of a rule whose request has not noted it yet.
        mount.handed_down.checked.lock().take();
        self.hand_down(&mount).await.map(drop)
    }

    /// Has the rules sent again to a subzone that has turned out to lack them.
    pub(crate) async fn forget_handed_down(&self, mount: &MountRecord) {
        mount.handed_down.forget().await;
        if self.state.is_relaying() {
            let (mount, again) = (mount.ino, true);
            // After a failure, the subzone refuses the next request too, which repeats this.
            drop(
                self.call::<()>(&self.state.name, Call::HandDown { mount, again })
                    .await,
            );
        }
    }

    /// Gets the present rules from the parent, if this subzone may have missed a change.
    pub(crate) async fn confirm_rules(&self) -> Result<()> {
        let Some(parent) = self.state.unconfirmed_parent() else {
            return Ok(());
        };
        let call = Call::FetchGrants(parent.reference);
        // A parent that is gone, or whose mount has ended, has no rules for this zone.
        if let Err(error) = self.try_call::<()>(&parent.zone, call).await
            && !is_closed(&error)
        {
            let message = "this subzone cannot get the present roles from the zone above it; try again \
                 when that zone works, or use an admin key";
            let refusal = Error::unavailable(message).with("zone", &parent.zone);
            return Err(refusal.because(error));
        }
        let is_confirmed = &self.state.inheritance.is_confirmed;
        is_confirmed.store(true, Ordering::Release);
        Ok(())
    }

    /// Hands the rules down to the subzones that lack them, and returns where they are not in force. A
    /// subzone that is out of reach gets them before the next request crosses, or from a later sweep.
    pub(crate) async fn hand_down_to_all(&self) -> Vec<Gap> {
        let state = &self.state;
        if state.is_read_only {
            return Vec::new();
        }
        let offers = Vec::from_iter(
            state
                .subzones()
                .into_iter()
                .map(|it| self.offer_rules(it).boxed()),
        );
        stream::iter(offers)
            .buffer_unordered(ZONES_AT_ONCE)
            .concat()
            .await
    }

    async fn offer_rules(&self, mount: Arc<MountRecord>) -> Vec<Gap> {
        let mut gaps = match promptly(self.hand_down(&mount)).await {
            Ok(_) => mount.handed_down.take_gaps(),
            Err(error) => {
                tracing::warn!(%error, zone = mount.label(), "a subzone lacks the rules above it; will retry");
                vec![Gap::whole(false)]
            }
        };
        if gaps.is_empty() {
            return gaps;
        }
        let Ok(Some(top)) = self.state.path_of(mount.ino).await else {
            return Vec::new();
        };
        for gap in &mut gaps {
            gap.point = mount.ino;
            rebase(&mut gap.path, "/", &top);
        }
        gaps
    }

    /// Puts the parent's rules in force in this subzone, unless it has later ones.
    pub(crate) async fn inherit(&self, rules: Inherited) -> Result<Receipt> {
        let (state, mut new) = (&self.state, rules);
        let turn = state.inheritance.receiving.lock().await;
        state
            .references
            .get(&new.rules.parent.reference)
            .ok_or_else(mount_ended)?;
        if state.is_shared() {
            // The row says what is in force, so that the zone catches up when it has one site again.
            let old = state.inheritance.row.get(ROW);
            new.rules.others = old.map(|it| it.rules.others.clone()).unwrap_or_default();
        }
        let old = match state.inheritance.row.get(ROW) {
            Some(old) if old.version.revision > new.version.revision => None,
            Some(old) if old.rules == new.rules && old.replaces.is_none() => {
                if old.version.revision < new.version.revision {
                    self.store_inherited(new.clone()).await?;
                }
                None
            }
            Some(old) => Some(
                [
                    &old.rules.roles[..],
                    old.replaces.as_deref().unwrap_or_default(),
                ]
                .concat(),
            ),
            None => {
                state.zone.raise_format_for_subzones().await?;
                Some(state.shares.roles_from_split().await?)
            }
        };
        let replaced = match old {
            Some(old) => self.replace_rules(old, new).await,
            None => Ok(()),
        };
        let is_confirmed = &state.inheritance.is_confirmed;
        is_confirmed.store(replaced.is_ok(), Ordering::Release);
        replaced?;
        drop(turn);
        let mut gaps = self.hand_down_to_all().await;
        if state.is_shared() {
            gaps.push(Gap::whole(true));
        }
        Ok((self.grants_for_parent().await?, gaps))
    }

    async fn replace_rules(&self, mut old_roles: Vec<String>, new: Inherited) -> Result<()> {
        let (state, rules) = (&self.state, &new.rules);
        old_roles.retain(|role| rules.roles.binary_search(role).is_err());
        let replaces = Some(old_roles.clone());
        self.store_inherited(Inherited {
            replaces,
            ..new.clone()
        })
        .await?;
        state
            .shares
            .replace_roles(Ino::ROOT.0, &old_roles, &rules.roles)
            .await?;
        for kind in self.kinds_of_rules() {
            let of_kind = rules.others.get(kind.name()).unwrap_or(&Value::Null);
            kind.inherit(self, &rules.parent, of_kind).await?;
        }
        state.inheritance.note_change();
        self.store_inherited(new).await
    }

    async fn store_inherited(&self, row: Inherited) -> Result<()> {
        self.state
            .inheritance
            .row
            .put(&Context::system(), ROW, || Ok(row))
            .await
            .map(drop)
    }

    /// Refuses to take away, inside a subzone, a role or a restriction that its parent would hand down again.
    /// Without a subject, the request concerns the restriction.
    pub(crate) async fn check_not_inherited(&self, subject: Option<String>) -> Result<()> {
        let state = &self.state;
        let (Some(parent), Some(row)) = (state.parent(), state.inheritance.row.get(ROW)) else {
            return Ok(());
        };
        if let Some(subject) = subject {
            let name = state.shares.full_name(&subject).await.ok();
            let holders = row.rules.roles.iter().filter_map(|it| it.split_once('@'));
            if !holders
                .map(|it| it.1.split(['#', '[', ' ']).next())
                .any(|it| it == name.as_deref())
            {
                return Ok(());
            }
        }
        let message = "this subzone follows the roles above it; change them at its mount point";
        Err(Error::conflict(message).with("zone", parent.zone))
    }

    /// Makes a subzone that was unmounted independent. It keeps the roles, and no other inherited rule.
    pub(crate) async fn end_inheritance(&self) -> Result<()> {
        let (state, inheritance) = (&self.state, &self.state.inheritance);
        let _turn = inheritance.receiving.lock().await;
        let ended = inheritance
            .row
            .get(ROW)
            .filter(|_| state.parent().is_none());
        let Some(ended) = ended.filter(|_| !state.is_read_only) else {
            return Ok(());
        };
        for kind in self.kinds_of_rules() {
            kind.inherit(self, &ended.rules.parent, &Value::Null)
                .await?;
        }
        inheritance.note_change();
        inheritance.row.remove(&Context::system(), ROW).await
    }

    /// Makes up for changes of rules that did not reach a subzone.
    pub(crate) async fn sweep_inheritance(&self) {
        if let Err(error) = self.end_inheritance().await {
            tracing::warn!(%error, zone = self.state.name, "cannot drop the inherited rules yet; will retry");
        }
        self.state.inheritance.note_change();
        self.hand_down_to_all().await;
    }
}
