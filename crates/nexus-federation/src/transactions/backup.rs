//! A [cut](super::cut) at which each zone holds its state until a backup exports it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt, stream};
use nexus_fs::HeldState;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::cut::PAUSED_FOR;
use super::hold::{HELD_FOR, too_slow};
use super::{BackupStep, TransactionCall};
use crate::site::{Feature, Site};
use crate::transport::calls::{Call, not_applied};

const ZONES_AT_ONCE: usize = 64;
/// A client that hangs must not stop garbage collection for good. One that is slow takes another cut.
const RENEWED_FOR: Duration = Duration::from_secs(6 * 60 * 60);

/// The reply of each zone to a step.
type Replies = Vec<(String, Result<Option<u64>>)>;

/// The states that zones hold for a backup. Dropping it releases those that were not exported.
pub struct BackupCut {
    /// The id under which the states are held.
    pub id: String,
    /// The zones that could not take part.
    pub unreadable: BTreeMap<String, Error>,
    zones: BTreeSet<String>,
    _renewing: oneshot::Sender<()>,
}

#[compile_once]
impl Site {
    /// Returns the revisions of the zones that answer and are not within a transaction.
    pub async fn revisions_of(&self, zones: &BTreeSet<String>) -> BTreeMap<String, u64> {
        let replies = self.send_backup_step(zones, "", BackupStep::Revision).await;
        replies
            .into_iter()
            .filter_map(|(zone, reply)| Some((zone, reply.ok()??)))
            .collect()
    }

    /// Makes zones hold the states that they have at one moment.
    ///
    /// # Errors
    ///
    /// `Unsupported` if a member is too old, and `Unavailable` if a zone was slow or has moved.
    pub async fn cut_for_backup(&self, mut zones: BTreeSet<String>) -> Result<BackupCut> {
        if self.node.has_older_member(Feature::Subzones).await {
            return Err(Error::unsupported(
                "a member of the cluster runs an older version; upgrade all members",
            ));
        }
        let (id, mut unreadable) = (self.state.random(), BTreeMap::new());
        let renewing = self.keep_renewing(id.clone(), zones.clone());
        for (zone, reply) in self
            .send_backup_step(&zones, &id, BackupStep::Prepare)
            .await
        {
            if let Err(error) = reply {
                zones.remove(&zone);
                unreadable.insert(zone, error);
            }
        }
        let cut = BackupCut {
            id,
            unreadable,
            zones,
            _renewing: renewing,
        };
        let captured = self.capture(&cut).await;
        self.end_cut(&cut.id, &cut.zones).await;
        match captured {
            Ok(()) => Ok(cut),
            Err(error) => {
                self.release_cut(cut).await;
                Err(error)
            }
        }
    }

    /// Like dropping the cut, but waits until the zones have released their states.
    pub async fn release_cut(&self, cut: BackupCut) {
        let releasing = self.send_backup_step(&cut.zones, &cut.id, BackupStep::Release);
        drop(timeout(PAUSED_FOR, releasing).await);
    }

    async fn capture(&self, cut: &BackupCut) -> Result<()> {
        self.begin_cut(&cut.id, &cut.zones).await?;
        for (zone, reply) in self
            .send_backup_step(&cut.zones, &cut.id, BackupStep::Capture)
            .await
        {
            reply.map_err(|error| error.with("zone", zone))?;
        }
        Ok(())
    }

    /// Renews the zones' states until the result is dropped, and then releases them.
    fn keep_renewing(&self, cut: String, zones: BTreeSet<String>) -> oneshot::Sender<()> {
        let (site, (renewing, mut ended)) = (self.node.downgrade(), oneshot::channel::<()>());
        tokio::spawn(async move {
            let (mut step, begun) = (BackupStep::Renew, Instant::now());
            while matches!(step, BackupStep::Renew) {
                if timeout(HELD_FOR / 4, &mut ended).await.is_ok() || begun.elapsed() > RENEWED_FOR
                {
                    step = BackupStep::Release;
                }
                let Some(site) = site() else { return };
                drop(timeout(HELD_FOR / 4, site.send_backup_step(&zones, &cut, step)).await);
            }
        });
        renewing
    }

    async fn send_backup_step(
        &self,
        zones: &BTreeSet<String>,
        cut: &str,
        step: BackupStep,
    ) -> Replies {
        let mut calls = Vec::new();
        for zone in zones {
            let cut = cut.to_owned();
            let call = Call::Transaction(TransactionCall::Backup { cut, step });
            calls.push(async move {
                (
                    zone.clone(),
                    self.call::<Option<u64>>(zone, call)
                        .await
                        .map_err(not_applied),
                )
            });
        }
        stream::iter(calls)
            .buffer_unordered(ZONES_AT_ONCE)
            .collect()
            .await
    }

    /// Takes the state that this zone holds for a cut.
    ///
    /// # Errors
    ///
    /// `Conflict` if it holds none.
    pub fn take_held_state(&self, cut: &str) -> Result<HeldState> {
        self.state.held_states.take(cut)
    }

    /// Returns this zone's revision, unless a part that another zone may have committed is missing
    /// from it.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    pub async fn settled_revision(&self) -> Result<Option<u64>> {
        if self.state.zone.transactions().prepared().is_some() {
            return Ok(None);
        }
        Ok(Some(
            self.state.files(&Context::system()).revision().await?.0,
        ))
    }

    pub(super) async fn execute_backup_step(
        &self,
        cut: &str,
        step: BackupStep,
    ) -> Result<Option<u64>> {
        let (state, held) = (&self.state, &self.state.held_states);
        let files = state.files(&Context::system());
        match step {
            BackupStep::Revision => return self.settled_revision().await,
            BackupStep::Prepare => {
                // The other zones must not pause while this one waits for a flush or a split.
                state.zone.transactions().sync().await?;
                drop(state.snapshot_changes.read().await);
                held.keep(cut, files.prepare_state().await?);
            }
            BackupStep::Capture => {
                let hold = state.cut.take(cut)?;
                let captured = timeout(PAUSED_FOR, files.capture_state(held.take(cut)?)).await;
                held.keep(cut, captured.map_err(|_| too_slow())??);
                // The pause does not cover service rows, such as the reference that an unmount in
                // this zone would release in another. So no zone resumes before all have a state.
                state.cut.keep(hold, PAUSED_FOR);
            }
            BackupStep::Renew => held.renew(cut),
            BackupStep::Release => drop(held.take(cut)),
        }
        Ok(None)
    }
}
