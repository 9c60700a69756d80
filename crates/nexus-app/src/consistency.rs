//! Applies a zone's consistency mode to its writes: it admits them unless the mode is being changed,
//! and says in their responses how far they have been replicated, or that they hold at this site only.

use nexus_api::{
    AcquireLock, AddHook, AskSql, CollectGarbage, Consistency, ErasePath, Forget, ImportSkills,
    Merge, NextTask, ReplicationLevel, RevokeKey, RevokePublicLink, Right, RunRetention, SetQuota,
    StartJob, Verb,
};
use nexus_dispatch::requests::{ExportArchive, Raw};
use nexus_dispatch::{AnyAnswer, AnyRequest};
use nexus_kernel::Result;
use nexus_proto::v1;
use tokio::sync::OwnedRwLockReadGuard;
use tokio::time::timeout;

use crate::ServedZone;
use crate::member::HOLD_MAX;

/// A warning names this many sites, so that it fits into a header.
const SITES_NAMED_MAX: usize = 16;

/// A change in an eventual zone that does not reach its other sites.
pub(crate) struct LocalChange {
    zone: ServedZone,
    advice: &'static str,
}

/// A write in progress.
pub(crate) struct AdmittedWrite {
    zone: ServedZone,
    mode: Consistency,
    is_query: bool,
    _delays_change: Option<OwnedRwLockReadGuard<()>>,
}

/// Returns whether a request may change files. A request that only waits must not delay a change of mode.
fn is_write(request: &AnyRequest) -> bool {
    request.row.right != Right::Read
        && request.row.verb != Verb::Get
        && request.get::<ExportArchive>().is_none()
        && request.get::<RevokeKey>().is_none()
        && request.get::<AcquireLock>().is_none()
        && request.get::<NextTask>().is_none()
        && request.get::<Raw<v1::SetFileLockRequest>>().is_none()
        && request.get::<Raw<v1::AwaitRecallRequest>>().is_none()
        && request
            .get::<Raw<v1::AwaitSubtreeRecallRequest>>()
            .is_none()
}

/// Returns whether a request that needs the right to write only asks a question.
fn is_query(request: &AnyRequest) -> bool {
    request.get::<AskSql>().is_some()
        || request.get().is_some_and(|it: &CollectGarbage| it.dry_run)
        || request.get().is_some_and(|it: &ErasePath| it.dry_run)
        || request.get().is_some_and(|it: &ImportSkills| it.dry_run)
        || request.get().is_some_and(|it: &Merge| it.dry_run)
        || request.get().is_some_and(|it: &RunRetention| it.dry_run)
        || request.get().is_some_and(|it: &StartJob| it.dry_run)
}

/// Says what to do at the other sites of an eventual zone, if a request does not reach them. The commands
/// have no backticks, because the command line would add the options that select this site.
fn advice_for_other_sites(request: &AnyRequest) -> Option<&'static str> {
    if request.get::<RevokeKey>().is_some() {
        Some(
            "if the key is from before the zone became eventual, it still works there, so run 'nexus keys revoke' at each",
        )
    } else if request.get::<RevokePublicLink>().is_some() {
        Some(
            "if the link is from before the zone became eventual, it still works there, so run 'nexus links revoke' at each",
        )
    } else if request.get::<Forget>().is_some() {
        Some(
            "they only delete the memory and keep its history, so run 'nexus erase' on its path at each",
        )
    } else if request.get::<AddHook>().is_some() {
        Some("changes that are made there bypass the hook, so run 'nexus hooks add' at each")
    } else if request.get::<SetQuota>().is_some() {
        Some("each site has its own quotas, so run 'nexus quotas set' at each")
    } else {
        None
    }
}

impl ServedZone {
    /// Returns `None` unless the zone is eventual, and the request takes effect at this site only.
    pub(crate) fn local_change(&self, request: &AnyRequest) -> Option<LocalChange> {
        if self.mode() != Consistency::Eventual {
            return None;
        }
        advice_for_other_sites(request).map(|advice| LocalChange {
            zone: self.clone(),
            advice,
        })
    }

    pub(crate) fn mode(&self) -> Consistency {
        let state = self.services.federation.as_ref();
        state.map_or(Consistency::Strong, |it| it.mode(&self.services.mechanisms))
    }

    /// Returns whether the mode of another zone is being changed.
    pub(crate) fn is_changing_mode(&self, zone: &str) -> bool {
        let (root, member) = (self.root_or_self(), self.services.member.as_ref());
        let state = root.services.federation.as_ref();
        state.is_some_and(|it| it.is_changing_mode(zone))
            || member.is_some_and(|it| it.is_frozen(zone))
    }

    /// Waits for a limited time until the mode of another zone is no longer being changed.
    #[doc(hidden)]
    pub async fn await_mode(&self, zone: &str) {
        if let Some(root) = &self.root_or_self().services.federation
            && root.is_changing_mode(zone)
            && timeout(HOLD_MAX, root.await_mode(zone)).await.is_err()
        {
            return;
        }
        if let Some(member) = &self.services.member
            && member.is_frozen(zone)
        {
            member.await_mode(zone).await;
        }
    }

    /// Returns `None` for a request to which the mode does not apply.
    pub(crate) fn admit_write(&self, request: &AnyRequest) -> Result<Option<AdmittedWrite>> {
        if self.is_root() || !is_write(request) {
            return Ok(None);
        }
        let root = self.root();
        let root = root.as_ref().and_then(|it| it.services.federation.as_ref());
        let guard =
            match (&self.services.federation, root, &self.services.member) {
                (Some(own), Some(root), _) => Some(root.admit_write(own)?),
                (Some(own), None, Some(member)) => {
                    let zone = &self.app.zone_id;
                    Some(own.admit_write_unless(member.is_site_removed(zone), &|| {
                        member.is_frozen(zone)
                    })?)
                }
                _ => None,
            };
        Ok(Some(AdmittedWrite {
            _delays_change: guard,
            zone: self.clone(),
            mode: self.mode(),
            is_query: is_query(request),
        }))
    }
}

impl LocalChange {
    /// Returns the warning for the response, unless the zone has no other sites.
    pub(crate) async fn warning(self) -> Option<String> {
        let site = self.zone.site().ok()?;
        let names = match site.other_sites().await {
            Ok(names) if names.is_empty() => return None,
            Ok(names) if names.len() <= SITES_NAMED_MAX => names.join(", "),
            // The change has been made, so the request must not fail.
            _ => "see 'nexus zones status'".to_owned(),
        };
        Some(format!(
            "this has not taken effect at the other sites of the eventual zone {} ({names}); {}",
            self.zone.app.zone_id, self.advice
        ))
    }
}

impl AdmittedWrite {
    /// Marks the response, unless the zone was strong for the whole write.
    pub(crate) fn finish(self, answer: &mut AnyAnswer) {
        if self.is_query || [self.mode, self.zone.mode()] == [Consistency::Strong; 2] {
            return;
        }
        answer.visit_replication(&|level| *level = Some(ReplicationLevel::Local));
    }
}
