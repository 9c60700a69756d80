//! Divides the quotas above subzones into allowances; see [`nexus_fs::allowances`].
//!
//! A parent stores an allowance before it grants it, and lowers it only after the subzone has given it
//! back. A subzone keeps its allowance in memory, and asks again after it is opened. So whatever fails, the
//! parent counts at least what its subzones hold. Locks are held in calls downwards, and never upwards.

use std::sync::Arc;

use async_trait::async_trait;
use futures::{FutureExt, StreamExt, stream};
use nexus_api::Quota;
use nexus_dispatch::crossing::promptly;
use nexus_fs::Load;
use nexus_fs::allowances::{Broker, Shortage};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;
use nexus_services::task::run_to_completion;
use serde_json::Value;

use crate::mounts::accounts::Account;
use crate::mounts::router::merging::ZONES_AT_ONCE;
use crate::mounts::rules::{Parent, Subzone};
use crate::records::MountRecord;
use crate::site::{InheritableRules, Site, WeakSite};
use crate::state::Federation;
use crate::transport::calls::{Call, encode, not_applied};
use crate::transport::messages::QuotaCall;

/// The name of the row with the limits above a subzone. Other rows are named by a mount's reference.
const ABOVE: &str = "above";
/// How often a zone tries to get room that other zones keep taking.
const TRIES_MAX: usize = 32;

impl Federation {
    /// Puts the stored accounts in force in a zone that is being opened.
    pub(crate) fn apply_accounts(&self) -> Result<()> {
        self.count_allowances();
        // A follower has no meter, and commits nothing.
        match self
            .accounts
            .get(ABOVE)
            .limits
            .filter(|_| self.zone.meter().is_some())
        {
            Some(limits) => self.zone.allowances().give_back(limits).map(drop),
            None => Ok(()),
        }
    }

    fn count_allowances(&self) {
        let subzones = self.subzones().into_iter();
        let accounts = subzones.filter_map(|it| self.accounts.rows.get(&it.reference));
        let accounts = accounts.filter(|it| !it.chain.is_empty());
        let lent = Vec::from_iter(accounts.map(|it| (it.chain.clone(), it.allowance)));
        self.zone.allowances().count(&lent);
    }
}

fn contended() -> Error {
    Error::unavailable("other zones kept taking the room that is left in a quota; try again")
}

/// The [`Broker`] of a zone.
struct SiteBroker(WeakSite);

impl Site {
    pub(crate) fn connect_allowances(&self) {
        let allowances = self.state.zone.allowances();
        allowances.connect(|| Box::new(SiteBroker(self.node.downgrade())));
    }
}

#[async_trait]
impl Broker for SiteBroker {
    async fn make_room(&self, shortage: &Shortage) -> Result<()> {
        let site =
            (self.0)().ok_or_else(|| Error::unavailable("the zone is closing; try again"))?;
        let shortage = shortage.clone();
        let made = run_to_completion(async move { site.make_room(&shortage).await });
        made.await.map_err(not_applied)
    }
}

/// Keeps the accounts up to date whenever rules are handed down. The limits travel in a call of their own,
/// because the parent needs the reply.
pub(crate) struct QuotaRules;

#[async_trait]
impl InheritableRules for QuotaRules {
    fn name(&self) -> &'static str {
        "quotas"
    }

    async fn hand_down(&self, parent: &Site, subzone: &Subzone) -> Result<Value> {
        let (site, chain) = (parent.clone(), subzone.chain.clone());
        let mount = chain
            .last()
            .and_then(|ino| site.state.mount(*ino))
            .ok_or_else(mount_ended)?;
        let has_account = site.state.accounts.rows.get(&mount.reference).is_some();
        if has_account || site.state.zone.allowances().limits_at(&chain) != Quota::default() {
            run_to_completion(async move { site.update_account(mount).await }).await?;
        }
        Ok(Value::Null)
    }

    async fn inherit(&self, subzone: &Site, _: &Parent, _: &Value) -> Result<()> {
        if subzone.state.parent().is_none() && subzone.state.accounts.rows.get(ABOVE).is_some() {
            subzone.give_back(Quota::default()).await?;
        }
        Ok(())
    }
}

#[compile_once]
impl Site {
    pub(crate) async fn answer_quota_call(
        &self,
        reference: String,
        call: QuotaCall,
    ) -> Result<Value> {
        let state = &self.state;
        let load = match call {
            // A zone that spans sites cannot ask its parent. Listings name it, because it is not measured.
            QuotaCall::TakeBack(_) if state.is_shared() => Ok(Load::default()),
            _ if state.is_shared() => state.check_not_shared().map(|()| Load::default()),
            QuotaCall::Ask(wanted) => self.grant_allowance(&reference, wanted).await,
            _ if state.references.get(&reference).is_none() => Err(mount_ended()),
            QuotaCall::TakeBack(limits) => self.give_back(limits).await,
            QuotaCall::Measure => self.measure_with_subzones().await,
        };
        load.map(encode)
    }

    pub(crate) async fn call_about_quota(
        &self,
        mount: &MountRecord,
        call: QuotaCall,
    ) -> Result<Load> {
        let zone = mount.label().ok_or_else(mount_ended)?;
        promptly(self.call(&zone, Call::Quota(mount.reference.clone(), call))).await
    }

    async fn measure_with_subzones(&self) -> Result<Load> {
        let uncounted = || {
            Error::unavailable("this copy of the subzone does not count its files; ask its leader")
        };
        let (files, bytes) = self.state.zone.meter().ok_or_else(uncounted)?.used();
        let mut load = Load {
            files: files.cast_signed(),
            bytes: bytes.cast_signed(),
        };
        for mount in self.state.subzones() {
            if self.state.path_of(mount.ino).await?.is_some() {
                load += self.call_about_quota(&mount, QuotaCall::Measure).await?;
            }
        }
        Ok(load)
    }

    /// Returns the directories whose quotas count a subzone. None counts a removed one.
    async fn counted_in(&self, mount: &MountRecord) -> Result<Vec<u64>> {
        let way = self.state.zone.places().way_to(mount.ino).await?;
        Ok(way.unwrap_or_default().1)
    }

    async fn update_account(&self, mount: Arc<MountRecord>) -> Result<()> {
        let (state, chain) = (&self.state, self.counted_in(&mount).await?);
        let _alone = state.accounts.changing.lock().await;
        let known = state.accounts.get(&mount.reference);
        let limits = state.zone.allowances().limits_at(&chain);
        let is_current = known.limits == Some(limits) && known.chain == chain;
        // A new quota may be above the lowest limits, and yet below the sum of the allowances.
        state.count_allowances();
        if is_current && !state.zone.allowances().is_overdrawn(&chain) {
            return Ok(());
        }
        let taken = self.take_back(mount).await;
        state.count_allowances();
        taken
    }

    /// Brings a subzone and its account back in step, after either has been restored.
    pub(crate) async fn renew_account(&self, mount: Arc<MountRecord>) -> Result<()> {
        let _alone = self.state.accounts.changing.lock().await;
        let taken = self.take_back(mount).await;
        self.state.count_allowances();
        taken
    }

    /// Lowers the allowance of a subzone to what it holds. The caller holds the lock, and counts anew.
    async fn take_back(&self, mount: Arc<MountRecord>) -> Result<()> {
        let (state, name) = (&self.state, &mount.reference);
        let chain = self.counted_in(&mount).await?;
        let limits = state.zone.allowances().limits_at(&chain);
        let mut account = Account {
            chain,
            ..state.accounts.get(name)
        };
        account.limits.take_if(|known| *known != limits);
        state.accounts.store(name, account.clone()).await?;
        account.allowance = self
            .call_about_quota(&mount, QuotaCall::TakeBack(limits))
            .await?;
        account.limits = Some(limits);
        state.accounts.store(name, account).await
    }

    /// Returns the number of subzones that did not answer, and so keep their allowances.
    async fn take_back_all(&self, mounts: Vec<Arc<MountRecord>>) -> Result<usize> {
        let (state, rows) = (&self.state, &self.state.accounts.rows);
        let calls = Vec::from_iter(mounts.into_iter().map(|it| self.take_back(it).boxed()));
        let results: Vec<_> = stream::iter(calls)
            .buffer_unordered(ZONES_AT_ONCE)
            .collect()
            .await;
        state.count_allowances();
        for name in rows.all().keys() {
            if name != ABOVE && state.mount_with(name).is_none() {
                rows.remove(&Context::system(), name).await?;
            }
        }
        Ok(results.iter().filter(|it| it.is_err()).count())
    }

    async fn give_back(&self, limits: Quota) -> Result<Load> {
        let (state, allowances) = (&self.state, self.state.zone.allowances());
        let _alone = state.accounts.changing.lock().await;
        let above = Account {
            limits: Some(limits),
            ..Account::default()
        };
        state.accounts.store(ABOVE, above).await?;
        allowances.give_back(limits)?;
        if self.take_back_all(state.subzones()).await? > 0 {
            state.inheritance.note_change();
        }
        allowances.give_back(limits)
    }

    async fn grant_allowance(&self, reference: &str, wanted: Load) -> Result<Load> {
        for _ in 0..TRIES_MAX {
            let granted = self.try_grant(reference, wanted).await;
            match granted.as_ref().err().and_then(Shortage::of) {
                Some(shortage) => self.make_room(shortage).await?,
                None => return granted,
            }
        }
        Err(contended())
    }

    async fn try_grant(&self, reference: &str, wanted: Load) -> Result<Load> {
        let state = &self.state;
        let _alone = state.accounts.changing.lock().await;
        state.mount_with(reference).ok_or_else(mount_ended)?;
        let mut account = state.accounts.get(reference);
        // Half of the room stays here even if all subzones ask.
        let shares = 2 * i64::try_from(state.subzones().len()).unwrap_or_default() + 2;
        let needed = (wanted - account.allowance).growth();
        let loan = state
            .zone
            .allowances()
            .lend(&account.chain, needed, shares)?;
        account.allowance += loan.amount;
        let stored = state.accounts.store(reference, account.clone()).await;
        state.count_allowances();
        drop(loan);
        stored.map(|()| account.allowance)
    }

    async fn make_room(&self, shortage: &Shortage) -> Result<()> {
        if shortage.check_quota().is_err() {
            self.reclaim_room(shortage).await?;
        }
        for _ in 0..TRIES_MAX {
            let Some((wanted, epoch)) = shortage.wanted() else {
                return Ok(());
            };
            let parent = self.state.parent().ok_or_else(|| {
                Error::unavailable("the subzone has not yet received the rules above it; try again")
            })?;
            let ask = Call::Quota(parent.reference, QuotaCall::Ask(wanted));
            let wants_the_same = || shortage.wanted().is_some_and(|(now, _)| now == wanted);
            match self.call(&parent.zone, ask).await {
                Ok(granted) => shortage.allow(granted, epoch),
                // The request included allowances that this zone has since taken back.
                Err(error) if error.kind() == Kind::LimitExceeded && !wants_the_same() => {}
                Err(error) => return Err(error),
            }
        }
        Err(contended())
    }

    /// Takes back what the subzones below a full quota do not use, and fails if that is not enough.
    async fn reclaim_room(&self, shortage: &Shortage) -> Result<()> {
        let (state, allowances) = (&self.state, self.state.zone.allowances());
        let _alone = state.accounts.changing.lock().await;
        if shortage.check_quota().is_ok() {
            return Ok(());
        }
        let mut covered = state.subzones();
        covered.retain(|it| allowances.covers(shortage, &state.accounts.get(&it.reference).chain));
        let silent = self.take_back_all(covered).await?;
        shortage.check_quota().map_err(|error| match silent {
            0 => error,
            _ => error.with("unreachable_subzones", silent),
        })
    }
}
