//! What a site passes on to the coordinator before its copy of an eventual zone is replaced: its
//! revocations and its idempotency receipts. The files have been exchanged by then.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_services::identity::{Credentials, ZoneCopy};
use nexus_services::register::Registered;
use serde::{Deserialize, Serialize};

use super::group::Change;
use super::messages::{CONTROL, Control, ModeCall, to_json};
use super::roster::Roster;
use crate::records::{Reference, ReferenceKind};
use crate::site::Site;
use crate::state::Federation;

/// A copy skips this many revisions when it leaves its Raft group, and so begins to diverge.
const REVISIONS_SKIPPED: u64 = 1_000_000_000;

/// One part of what a site passes on. Receiving it again changes nothing.
#[derive(Serialize, Deserialize)]
pub(crate) enum Bequest {
    Revocations {
        credentials: Box<Credentials>,
        /// The ids of the references, which include the shares with peers.
        references: BTreeSet<String>,
    },
    Receipts(Vec<String>),
}

impl Roster {
    /// Sends everything to the coordinator, which has committed the change.
    #[compile_once]
    pub(super) async fn bequeath(&self, change: &Change) -> Result<()> {
        let (mut next, mut after): (Bequest, _) = (self.ask(ModeCall::Supersede).await?, None);
        loop {
            let message = to_json(&Control::Bequeath(change.id.clone(), next));
            match self.send(change.coordinator, CONTROL, message).await {
                Err(error) if error.kind() == Kind::InvalidArgument => {
                    tracing::warn!(
                        %error,
                        zone = self.zone,
                        "the coordinator is too old to take over this site's revocations and \
                         idempotency receipts; check the zone's keys and links"
                    );
                    return Ok(());
                }
                sent => sent?,
            };
            let names: Vec<String> = self.ask(ModeCall::Receipts { after }).await?;
            if names.is_empty() {
                return Ok(());
            }
            after = names.last().cloned();
            next = Bequest::Receipts(names);
        }
    }

    /// Takes over a part at the coordinator, whose order holds the zone's turn meanwhile.
    #[compile_once]
    pub(super) async fn accept_bequest(&self, id: &str, bequest: Bequest) -> Result<()> {
        let group = self.group()?;
        let is_expected = |it: &Change| it.id == id && it.coordinator == group.own;
        if !group.change.as_ref().is_some_and(is_expected) {
            return Err(self.is_busy());
        }
        self.ask(ModeCall::Accept(bequest)).await
    }
}

impl Site {
    async fn as_copy(&self) -> Result<ZoneCopy> {
        let latest = self.state.files(&Context::system()).sync().await?;
        Ok(ZoneCopy {
            settings: self.state.zone.settings(),
            diverged_after: Revision(latest.0.saturating_sub(REVISIONS_SKIPPED)),
        })
    }

    /// Returns the revocations of this copy, and refuses further ones.
    #[compile_once]
    pub(super) async fn supersede(&self) -> Result<Bequest> {
        let is_superseded = &self.state.sites.is_superseded;
        is_superseded.store(true, Ordering::Release);
        Ok(Bequest::Revocations {
            credentials: Box::new(self.as_copy().await?.credentials().await?),
            references: self.state.references.all().keys().cloned().collect(),
        })
    }

    /// Stores a part in the copy that stays. Founding its Raft group opens the zone again.
    #[compile_once]
    pub(super) async fn store_bequest(&self, bequest: Bequest) -> Result<()> {
        let (credentials, references) = match bequest {
            Bequest::Receipts(names) => return self.state.zone.adopt_receipts(names).await,
            Bequest::Revocations {
                credentials,
                references,
            } => (credentials, references),
        };
        let (copy, now) = (self.as_copy().await?, self.state.clock.now());
        if !copy.revoke_like(&credentials, now).await? {
            return Ok(());
        }
        for (id, reference) in self.state.references.all().iter() {
            // Each site drops the references of the other sites' mounts.
            if !matches!(reference.kind, ReferenceKind::Local)
                && !references.contains(id)
                && copy.has_old_row(Reference::SERVICE, id).await?
            {
                self.state.remove_reference(&Context::system(), id).await?;
            }
        }
        Ok(())
    }
}

impl Federation {
    /// Refuses a revocation that would be lost, because this copy is about to be replaced.
    ///
    /// # Errors
    ///
    /// `Unavailable`.
    pub fn check_not_superseded(&self) -> Result<()> {
        if !self.sites.is_superseded.load(Ordering::Acquire) {
            return Ok(());
        }
        Err(Error::unavailable(
            "this site's copy of the zone is being replaced; try again, or revoke the key at the \
             site that is changing the mode",
        ))
    }
}
