//! Applies a zone's consistency mode to its writes: it admits them unless the mode is being changed,
//! and says in their responses how far they have been replicated, and at which sites they do not hold.

use nexus_api::{
    AcquireLock, AddHook, AskSql, AutomationKind, ChangeGroup, CollectGarbage, Consistency,
    DeleteUser, DisableWorkflow, ErasePath, Forget, ImportSkills, Merge, NextTask, OffboardUser,
    RemoveAgent, RemoveHook, RemoveWebhook, ReplicationLevel, Restrict, ReviewMerge, RevokeKey,
    RevokePublicLink, Right, RunRetention, SetPassword, SetQuota, Share, StartJob, SuspendAgent,
    Unshare, UpdateFork, UpdateKey, UpdateUser, Verb, WriteRelations,
};
use nexus_automation::approving_command;
use nexus_dispatch::requests::{ExportArchive, Raw, Unrelate};
use nexus_dispatch::{AnyAnswer, AnyRequest};
use nexus_federation::mechanisms::{RuleKind, Unconfirmed};
use nexus_kernel::{Error, Kind, Result};
use nexus_proto::v1;
use tokio::sync::OwnedRwLockReadGuard;
use tokio::time::timeout;

use crate::ServedZone;
use crate::member::HOLD_MAX;
use crate::numbering::{Numbering, check_numbering};

/// The warnings name this many sites and failures, so that they fit into a header.
const SITES_NAMED_MAX: usize = 16;
const FAILURES_NAMED_MAX: usize = 2;

/// A change that is meant to hold at all sites of its zone.
pub(crate) struct SharedChange {
    zone: ServedZone,
    /// `None` for a change of roles, which travels with the files.
    kind: Option<RuleKind>,
    /// The command that makes the change at another site.
    command: &'static str,
    /// The name of a new hook, which each site must approve.
    hook: Option<String>,
    /// Whether the change gives access back, which no other site accepts.
    lifts: bool,
    /// Whether the change deletes a relationship that this site lacks, of which no other site hears.
    misses: bool,
    /// Whether the change removes members from a group.
    removes_members: bool,
}

/// Sentences about the sites that have not confirmed some rules.
#[derive(Default)]
pub(crate) struct Gaps {
    pub pending: Vec<String>,
    pub failed: Vec<String>,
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
        || request.get::<ReviewMerge>().is_some()
        || request.get().is_some_and(|it: &CollectGarbage| it.dry_run)
        || request.get().is_some_and(|it: &ErasePath| it.dry_run)
        || request.get().is_some_and(|it: &ImportSkills| it.dry_run)
        || request.get().is_some_and(|it: &Merge| it.dry_run)
        || request.get().is_some_and(|it: &RunRetention| it.dry_run)
        || request.get().is_some_and(|it: &StartJob| it.dry_run)
        || request.get().is_some_and(|it: &UpdateFork| it.dry_run)
}

/// Returns the kind of rule that a request waits for, and its command. A change that is made in any other
/// way travels too. An erasure names the sites in its report.
fn rule_of(request: &AnyRequest) -> Option<(RuleKind, &'static str)> {
    let ends_access = request.get::<UpdateUser>().is_some()
        || request.get::<DeleteUser>().is_some()
        || request.get::<SetPassword>().is_some()
        || request.get().is_some_and(|it: &OffboardUser| !it.dry_run)
        || request.get().is_some_and(|it: &Raw<v1::ScimRequest>| {
            matches!(it.0.method.as_str(), "PUT" | "PATCH" | "DELETE")
        });
    let ends_relationship = request.get::<Unrelate>().is_some()
        || request
            .get()
            .is_some_and(|it: &WriteRelations| !it.delete.is_empty());
    Some(if request.get::<RevokeKey>().is_some() {
        (RuleKind::Revocation, "nexus keys revoke")
    } else if request.get::<UpdateKey>().is_some() {
        (RuleKind::Revocation, "nexus keys")
    } else if request.get::<RevokePublicLink>().is_some() {
        (RuleKind::Revocation, "nexus links revoke")
    } else if ends_access {
        (RuleKind::Revocation, "nexus users")
    } else if request.get::<SuspendAgent>().is_some() || request.get::<RemoveAgent>().is_some() {
        (RuleKind::Revocation, "nexus agents")
    } else if removes_members(request) {
        (RuleKind::Revocation, "nexus groups remove")
    } else if ends_relationship {
        (RuleKind::Revocation, "nexus relations delete")
    } else if request.get::<Forget>().is_some() {
        (RuleKind::Erasure, "nexus erase")
    } else if request.get::<AddHook>().is_some() {
        (RuleKind::Hook, "nexus hooks add")
    } else if request.get::<RemoveHook>().is_some() {
        (RuleKind::Hook, "nexus hooks remove")
    } else if request.get::<RemoveWebhook>().is_some() {
        (RuleKind::Hook, "nexus webhooks remove")
    } else if request.get::<DisableWorkflow>().is_some() {
        (RuleKind::Hook, "nexus workflows disable")
    } else if request.get::<SetQuota>().is_some() {
        (RuleKind::Quota, "nexus quotas")
    } else {
        return None;
    })
}

/// Returns whether a request can take a role away. A grant can too, because it replaces the former role.
fn changes_roles(request: &AnyRequest) -> bool {
    request.get::<Share>().is_some()
        || request.get::<Unshare>().is_some()
        || request.get().is_some_and(|it: &Restrict| !it.lift)
}

fn removes_members(request: &AnyRequest) -> bool {
    request
        .get()
        .is_some_and(|it: &ChangeGroup| !it.remove.is_empty())
}

fn in_zone(zone: &str, command: &str) -> String {
    command.replacen("nexus", &format!("nexus --zone {zone}"), 1)
}

fn listed(sites: &[String]) -> String {
    match sites.len() {
        ..=SITES_NAMED_MAX => sites.join(", "),
        _ => "see 'nexus zones status'".to_owned(),
    }
}

impl ServedZone {
    /// Returns `None` unless the response to a request may have to name other sites.
    pub(crate) fn shared_change(&self, request: &AnyRequest) -> Option<SharedChange> {
        let hook = request.get::<AddHook>().map(|it| it.name.clone());
        let is_wanted = match request.get::<Forget>() {
            Some(_) => self.may_have_other_sites(),
            None => self.mode() == Consistency::Eventual,
        };
        if self.is_root() || !is_wanted {
            return None;
        }
        let lifts = request
            .get()
            .is_some_and(|it: &UpdateUser| it.disabled == Some(false))
            || request.get().is_some_and(|it: &SuspendAgent| it.lift);
        let (kind, command) = match rule_of(request) {
            Some((kind, command)) => (Some(kind), command),
            None if changes_roles(request) => (None, "nexus share"),
            None => return None,
        };
        Some(SharedChange {
            zone: self.clone(),
            kind,
            command,
            hook,
            lifts,
            misses: self.deletes_missing(request),
            removes_members: removes_members(request),
        })
    }

    fn deletes_missing(&self, request: &AnyRequest) -> bool {
        let Ok(shares) = self.services.shares() else {
            return false;
        };
        let lacks = |text: &String| shares.lacks_relationship(text);
        request.get().is_some_and(|it: &Unrelate| lacks(&it.0))
            || request
                .get()
                .is_some_and(|it: &WriteRelations| it.delete.iter().any(lacks))
    }

    /// Waits briefly for the other sites of an eventual zone to confirm the rules of a kind. The change has
    /// been made, so this cannot fail. The commands have no backticks, because the command line would add
    /// the options that select this site.
    pub(crate) async fn unconfirmed(&self, kind: RuleKind, command: &str) -> Gaps {
        let (zone, mut gaps) = (&self.app.zone_id, Gaps::default());
        let synchroniser = self.services.mechanisms.synchroniser.as_deref();
        let Some(synchroniser) = synchroniser.filter(|it| it.is_enabled()) else {
            return gaps;
        };
        let sites = synchroniser.confirm(kind).await.unwrap_or_else(|error| {
            gaps.failed.push(format!(
                "the other sites of the eventual zone {zone} have not been told of this yet: {error}; \
                 see 'nexus zones status'"
            ));
            Vec::new()
        });
        let (mut waiting, mut outdated) = (Vec::new(), Vec::new());
        for (site, why) in sites {
            match why {
                Unconfirmed::Waiting => waiting.push(site),
                Unconfirmed::Outdated => outdated.push(site),
                Unconfirmed::Failed(why) => gaps.failed.push(format!(
                    "site {site} of the eventual zone {zone} has not applied this completely: {why}"
                )),
            }
        }
        if !waiting.is_empty() {
            gaps.pending.push(format!(
                "some sites of the eventual zone {zone} ({}) have not confirmed this; each applies it \
                 when it is reached, and 'nexus zones wait' waits for that",
                listed(&waiting)
            ));
        }
        if !outdated.is_empty() {
            gaps.pending.push(format!(
                "some sites of the eventual zone {zone} ({}) run a version that does not receive this; \
                 upgrade them, or repeat it there with '{}'",
                listed(&outdated),
                in_zone(zone, command)
            ));
        }
        gaps
    }

    fn may_have_other_sites(&self) -> bool {
        let state = self.services.federation.as_ref();
        self.mode() == Consistency::Eventual || state.is_some_and(|it| it.is_shared())
    }

    /// Names the places at the zone's sites that an erasure does not reach. No site knows whether another
    /// has them.
    pub(crate) fn kept_at_sites(&self) -> Vec<String> {
        if !self.may_have_other_sites() {
            return Vec::new();
        }
        let zone = &self.app.zone_id;
        let mut places = vec![
            format!(
                "if the zone {zone} was ever changed from eventual mode, its sites may keep their \
                 former copies as zones named {zone:.50}-kept-ID; see 'nexus zones list' at each \
                 site, and erase the data there or destroy that zone"
            ),
            format!(
                "a site of the zone {zone} that is on a database with a bucket keeps the contents from \
                 before the sharing for its recovery window, or until an erasure in its root zone"
            ),
        ];
        if self.mode() != Consistency::Eventual {
            places.push(format!(
                "the other sites of the zone {zone} stop serving erased data, but it stays on their disks \
                 until it is overwritten"
            ));
        }
        places
    }

    /// Returns whether another zone of this site has replicas at other sites.
    pub(crate) fn spans_sites(&self, zone: &str) -> bool {
        if let Some(member) = &self.services.member {
            return member.is_shared(zone);
        }
        let root = self.root_or_self();
        let state = root.services.federation.as_ref();
        state.is_some_and(|it| it.spans_sites(zone))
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

    /// Refuses a request that knows the inode numbers of a replaced copy of another zone. Call this
    /// after any wait for the zone's mode.
    ///
    /// # Errors
    ///
    /// `Unavailable` during the replacement, and `Conflict` after it.
    #[doc(hidden)]
    pub fn check_numbering(
        &self,
        zone: &str,
        request_id: Option<&str>,
        is_by_inode: bool,
    ) -> Result<()> {
        if let Some(member) = &self.services.member {
            return member.check_numbering(zone, request_id, is_by_inode);
        }
        check_numbering(request_id, is_by_inode, || {
            let root = self.root_or_self();
            let listed = root.services.zones.as_ref()?.entries().find(zone).ok()?;
            Numbering::of(&listed, self.is_changing_mode(zone))
        })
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
        if request.get::<RevokeKey>().is_some()
            && self.is_changing_mode(&self.app.zone_id)
            && let Some(own) = &self.services.federation
        {
            own.check_not_superseded()?;
        }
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

impl SharedChange {
    /// Call this before the change. A failure must not prevent it, and comes up again in the warnings.
    pub(crate) async fn prepare(&self) {
        let synchroniser = self.zone.services.mechanisms.synchroniser.as_deref();
        if let Some(synchroniser) = synchroniser.filter(|_| self.kind == Some(RuleKind::Revocation))
            && let Err(error) = synchroniser.record_changes(RuleKind::Revocation).await
        {
            tracing::debug!(%error, "cannot record the credentials before a revocation");
        }
    }

    /// Adds to the refusal to remove an unknown member that other sites may have that member.
    pub(crate) fn explain(&self, error: Error) -> Error {
        if !self.removes_members || error.kind() != Kind::NotFound {
            return error;
        }
        let advice = format!(
            "other sites of the eventual zone may still have this member, so remove it at each \
             with '{}'",
            in_zone(&self.zone.app.zone_id, self.command)
        );
        error.with("next", advice)
    }

    /// Returns the warnings for the response, which name the sites at which the change does not hold.
    pub(crate) async fn warnings(self) -> Vec<String> {
        let gaps = match self.kind {
            Some(kind) => self.zone.unconfirmed(kind, self.command).await,
            None => Gaps::default(),
        };
        let mut warnings = gaps.pending;
        warnings.extend(gaps.failed.into_iter().take(FAILURES_NAMED_MAX));
        if self.kind == Some(RuleKind::Erasure) {
            warnings.extend(self.zone.kept_at_sites());
        }
        let zone = &self.zone.app.zone_id;
        let advice = match &self.hook {
            Some(name) => format!(
                "do not enforce the hook until their administrator runs '{}'",
                approving_command(zone, AutomationKind::Hook, name)
            ),
            None if self.lifts => format!(
                "keep any restriction that they have, so lift it at each with '{}'",
                in_zone(zone, self.command)
            ),
            None if self.misses => format!(
                "may still have a relationship that this site did not have, so delete it at each \
                 with '{}'",
                in_zone(zone, self.command)
            ),
            None if self.kind.is_none() => {
                "apply the former roles until they receive this; 'nexus zones wait' waits for that"
                    .to_owned()
            }
            None => return warnings,
        };
        let Ok(site) = self.zone.site() else {
            return warnings;
        };
        let names = match site.other_sites().await {
            Ok(names) if names.is_empty() => return warnings,
            Ok(names) => listed(&names),
            // The change has been made, so the request must not fail.
            Err(_) => "if it has any".to_owned(),
        };
        warnings.push(format!(
            "the other sites of the zone {zone} ({names}) {advice}"
        ));
        warnings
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
