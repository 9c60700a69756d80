//! The authorizer that enforces both API keys and sharing roles.

use std::collections::HashSet;
use std::sync::{Arc, OnceLock, Weak};

use async_trait::async_trait;
use nexus_api::proposal_paths;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_relations::Access;
use nexus_service_api::helpers::is_permitted;
use nexus_service_api::{
    Action, Authorizer, Clock, Context, HIDDEN, KeyService, Place, Places, Rights, Settings, Target,
};
use nexus_service_api::{PendingChange, Principal, PrincipalKind};

use super::effective_access::EffectiveAccess;
use super::grant_ancestors::GrantAncestors;
use super::personal::Personal;
use super::proposals;
use super::relation_store::RelationStore;
use super::run_forks::{InRunFork, is_across_subfork, is_in_subfork};
use super::shares::Shares;
use crate::authorizer::KeyAuthorizer;

/// Allows a request only if both the key, as checked by [`KeyAuthorizer`], and the caller's role
/// allow it.
///
/// * Roles do not limit administrators.
/// * Anything that the caller may not view is [hidden](HIDDEN). The root and the ancestors of
///   anything shared with the caller are exceptions, and may be stat-ed.
/// * To remove or move a file, the caller must also be an editor of its directory, or must own the
///   file.
/// * A [run fork](nexus_api::run_forks) is hidden from everyone but its creator, who has the same
///   roles in it as on the original files.
/// * A [proposal](nexus_api::proposal_paths) is a run fork that is hidden from administrators too.
/// * A [guest](nexus_service_api::Guest) has only the roles that were granted to it.
///
/// Open the zone with this authorizer first, then call [`open`](Self::open) on that zone. Before
/// then, and after the [`Shares`] are dropped, it allows only administrators.
pub struct SharingAuthorizer {
    by_key: KeyAuthorizer,
    /// A weak reference, because `Shares` holds the zone and the zone holds this authorizer.
    shares: OnceLock<Weak<Shares>>,
    guards_personal: bool,
}

#[compile_once]
impl SharingAuthorizer {
    /// Creates the authorizer for the named zone.
    #[must_use]
    pub fn new(zone: impl Into<String>) -> Self {
        Self {
            by_key: KeyAuthorizer::new(zone),
            shares: OnceLock::new(),
            guards_personal: true,
        }
    }

    /// Sets whether new personal directories are private and only administrators may change
    /// `/skills/system`. The default is `true`.
    #[must_use]
    pub fn with_private_directories(mut self, are_private: bool) -> Self {
        self.guards_personal = are_private;
        self
    }

    /// Loads the zone's relationships and returns the sharing service.
    ///
    /// # Errors
    ///
    /// `Corrupt` for an unreadable relationship, `Conflict` if called twice, and any error from the
    /// zone's storage.
    pub async fn open(
        &self,
        settings: &dyn Settings,
        places: Arc<dyn Places>,
        keys: Arc<dyn KeyService>,
        clock: Arc<dyn Clock>,
    ) -> Result<Arc<Shares>> {
        let relation_store = RelationStore::open(settings).await?;
        let provisioned = crate::register::Register::open(settings).await?;
        let surroundings = crate::register::Register::open(settings).await?;
        let shares = Arc::new(Shares {
            surroundings,
            relation_store,
            personal: self.guards_personal.then(|| Personal::new(settings)),
            places,
            keys,
            clock,
            by_key: self.by_key.clone(),
            ancestors: GrantAncestors::default(),
            provisioned,
            links: OnceLock::new(),
        });
        let set = self.shares.set(Arc::downgrade(&shares));
        set.map_err(|_| {
            Error::conflict(
                "this authorizer is already open on a zone; create one authorizer for each zone",
            )
        })?;
        Ok(shares)
    }

    /// Returns the sharing service if roles apply to the caller, or `None` if the key alone
    /// decides.
    fn binding(&self, who: &Context) -> Result<Option<Arc<Shares>>> {
        if who.principal.rights == Rights::Admin {
            return Ok(None);
        }
        let shares = self.shares()?;
        let has_any = !shares.relation_store.index()?.engine().is_empty()
            || shares.places.has_run_forks()
            || who.principal.guest().is_some();
        Ok(has_any.then_some(shares))
    }

    /// The root may contain proposals, which are hidden even from administrators, and subforks, which
    /// are hidden from those who are guests.
    fn reaches_all_below(&self, who: &Context, path: &str) -> bool {
        let hides_forks = || match who.principal.guest() {
            Some(_) => self
                .shares()
                .ok()
                .is_none_or(|it| it.places.has_run_forks()),
            // The node's own services leave out proposals themselves. Its mount has a session.
            None if who.principal.kind == PrincipalKind::System && who.session.is_none() => false,
            None => self.shares().is_ok_and(|it| it.places.has_proposals()),
        };
        !(path == "/" && hides_forks()) && self.by_key.reaches_all_below(who, path)
    }

    fn shares(&self) -> Result<Arc<Shares>> {
        let shares = self.shares.get().and_then(Weak::upgrade);
        shares.ok_or_else(|| {
            Error::unavailable(
                "the zone's permissions are not loaded; try again when the node is running",
            )
        })
    }
}

#[async_trait]
impl Authorizer for SharingAuthorizer {
    async fn authorize(&self, who: &Context, action: Action, target: Target<'_>) -> Result<()> {
        let stats_root = action == Action::Stat && target.path == "/";
        if !stats_root && is_across_subfork(&who.principal, target)
            || proposals::is_closed(&who.principal, target.path)
        {
            return Err(denied("this path is not shared with you", target).with(HIDDEN, true));
        }
        if who.principal.rights == Rights::Admin {
            return self.by_key.judge(who, action, target.path);
        }
        let shares = self.shares()?;
        if let Some(guest) = who.principal.guest() {
            let mut entry = target;
            if is_in_subfork(&who.principal) {
                // No role is stored in a subfork. Those on its originals are checked below.
                entry.inodes = target.inodes.get(..1).unwrap_or_default();
            }
            Box::pin(shares.check_entry(who, guest, action, entry)).await?;
        }
        let path = target.path;
        let in_tree = proposal_paths::id_of(path).map_or(path, |_| proposal_paths::ordinary(path));
        shares.check_skills(who, action, in_tree)?;
        let fork = shares.in_run_fork(who, target).await?;
        let target = InRunFork::target(fork.as_ref(), target);
        let by_role = match &fork {
            None => {
                shares.with_access_if_any(who, |effective| allows(effective, action, target))?
            }
            Some(fork) => Some(shares.with_access(who, |effective| {
                allows(effective, action, target)
                    || !fork.is_proposal(path) && fork.allows(effective, action, exists(target))
            })?),
        };
        let Some(is_allowed) = by_role else {
            return self.by_key.judge(who, action, path);
        };
        // Check `Create` as `Write`. The key's error names the action, which would reveal whether a
        // hidden file exists.
        let reported_action = if action == Action::Create {
            Action::Write
        } else {
            action
        };
        self.by_key.judge(who, reported_action, path)?;
        if is_allowed || Box::pin(shares.opens_personal(who, action, target)).await? {
            return Ok(());
        }
        let below_root = target.inodes.get(1..).unwrap_or_default();
        let ancestors = Box::pin(shares.grant_ancestors_among(who, below_root)).await?;
        shares.with_access(who, |effective| {
            without_role(effective, &ancestors, action, target)
        })?
    }

    async fn visible(&self, who: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>> {
        let mut seen = self.by_key.visible(who, targets).await?;
        for (is_seen, target) in seen.iter_mut().zip(targets) {
            *is_seen &= !is_across_subfork(&who.principal, *target)
                && !proposals::is_unlisted(&who.principal, target.path);
        }
        let Some(shares) = self.binding(who)? else {
            return Ok(seen);
        };
        let mut forks = Vec::with_capacity(targets.len());
        for target in targets {
            forks.push(shares.in_run_fork(who, *target).await?);
        }
        let targets = forks.iter().zip(targets);
        let targets: Vec<_> = targets
            .map(|(fork, target)| InRunFork::target(fork.as_ref(), *target))
            .collect();
        let mut closed = shares.with_access(who, |effective| without_view(effective, &targets))?;
        closed.retain(|i| seen[*i]);
        if !closed.is_empty() {
            let inodes = closed.iter().filter_map(|i| targets[*i].inodes.last());
            let inodes: Vec<u64> = inodes.copied().collect();
            let ancestors = shares.grant_ancestors_among(who, &inodes).await?;
            for i in closed {
                seen[i] = targets[i]
                    .inodes
                    .last()
                    .is_some_and(|inode| ancestors.contains(inode))
                    || shares.is_for_agent(who, Action::Stat, targets[i])?;
            }
        }
        Ok(seen)
    }

    /// The target may come from an earlier revision, when directories were elsewhere. Any barrier
    /// and any run fork is therefore assumed to be below it.
    async fn sees_all_below(&self, who: &Context, target: Target<'_>) -> bool {
        let is_clear = |effective: &EffectiveAccess<'_>| {
            effective.access(target.inodes) >= Access::View
                && effective
                    .barriers(Access::View)
                    .all(|inode| target.inodes.contains(&inode))
        };
        let by_role = self.binding(who).and_then(|shares| {
            shares.map_or(Ok(true), |shares| {
                Ok(!shares.places.has_run_forks() && shares.with_access(who, is_clear)?)
            })
        });
        by_role.unwrap_or(false) && self.reaches_all_below(who, target.path)
    }

    async fn barriers_below(&self, who: &Context, directory: Target<'_>) -> Option<Vec<u64>> {
        let shares = self.binding(who).ok()??;
        if shares.places.may_be_run_forks(directory.inodes)
            || !self.by_key.reaches_all_below(who, directory.path)
        {
            return None;
        }
        let barriers = |effective: &EffectiveAccess<'_>| {
            (effective.access(directory.inodes) >= Access::View)
                .then(|| effective.barriers(Access::View).collect())
        };
        shares.with_access(who, barriers).ok()?
    }

    fn sees_entries(&self, who: &Context, directory: Target<'_>, entries: &[u64]) -> bool {
        let views = |effective: &EffectiveAccess<'_>| {
            let views = effective.views_in(directory.inodes);
            entries.iter().all(|inode| views(*inode))
        };
        let by_role = self.binding(who).and_then(|shares| {
            shares.map_or(Ok(true), |shares| {
                Ok(!shares.places.may_be_run_forks(directory.inodes)
                    && !shares.places.may_be_run_forks(entries)
                    && shares.with_access(who, views)?)
            })
        });
        by_role.unwrap_or(false) && self.reaches_all_below(who, directory.path)
    }

    async fn authorize_below(
        &self,
        who: &Context,
        action: Action,
        target: Target<'_>,
    ) -> Result<()> {
        let Some(shares) = self.binding(who)? else {
            return Ok(());
        };
        let fork = shares.in_run_fork(who, target).await?;
        if action == Action::Delete && fork.is_some_and(|fork| fork.is_own_top()) {
            return Ok(());
        }
        let barriers: Vec<u64> = shares.with_access(who, |effective| {
            effective.barriers(needed(action)).collect()
        })?;
        if !shares
            .barriers_below(target.inodes, barriers)
            .await?
            .is_empty()
        {
            return Err(denied(
                "this request needs access to everything in the directory, and part of it \
                 is restricted; repeat it on the parts that you can access",
                target,
            ));
        }
        Ok(())
    }

    async fn check_renumbering(&self, target: Target<'_>) -> Result<()> {
        let shares = self.shares()?;
        let barriers = shares.all_barriers()?;
        if !shares
            .barriers_below(target.inodes, barriers)
            .await?
            .is_empty()
        {
            return Err(Error::conflict(
                "the directory contains restrictions or denials, which an attached store \
                 cannot keep; lift them first, or copy the directory",
            )
            .with("path", target.path.escape_debug()));
        }
        Ok(())
    }

    /// An owner also needs a role on everything below the directory, because its history is
    /// affected.
    async fn may_override(&self, who: &Context, directory: &Place, maker: &str) -> Result<bool> {
        let shares = self.shares()?;
        if shares.behind(maker) == who.principal.actor() {
            return Ok(true);
        }
        if !shares.owns(who, directory)? {
            return Ok(false);
        }
        let target = Target {
            path: &directory.path,
            inodes: &directory.inodes,
        };
        is_permitted(self.authorize_below(who, Action::Write, target).await)
    }

    async fn warn_of_new_readers(
        &self,
        from: Target<'_>,
        to: Target<'_>,
        is_directory: bool,
    ) -> Vec<String> {
        let warnings = async {
            self.shares()?
                .warnings_of_new_readers(from, to, is_directory)
                .await
        };
        warnings.await.unwrap_or_else(|error| {
            vec![format!(
                "could not check who can now read {}: {error}",
                to.path
            )]
        })
    }

    async fn restricted_below(&self, directory: Target<'_>) -> Result<Vec<(String, Vec<u64>)>> {
        self.shares()?.restricted_below(directory).await
    }

    async fn new_readers(&self, from: Target<'_>, to: Target<'_>) -> Result<Vec<String>> {
        let found = self.shares()?.new_readers(from, to, false).await?;
        Ok(found.into_iter().flat_map(|it| it.readers).collect())
    }

    fn guards_run_forks(&self) -> bool {
        true
    }

    fn guards(&self, change: &PendingChange<'_>) -> bool {
        self.guards_personal && self.shares().ok().is_none_or(|it| it.guards(change))
    }

    async fn admit(&self, who: &Context, changes: &[PendingChange<'_>]) -> Result<()> {
        match self.shares() {
            // A zone that is being opened finishes moves that a crash interrupted, before `Shares`
            // exists.
            Err(_) if who.principal.rights == Rights::Admin => Ok(()),
            shares => shares?.admit(who, changes).await,
        }
    }

    fn delegator(&self, who: &Context) -> Option<Principal> {
        Some(self.shares().ok()?.delegation(&who.principal)?.from)
    }

    fn may_restrict(&self) -> bool {
        let has_roles = |it: Arc<Shares>| Ok(!it.relation_store.index()?.engine().is_empty());
        // Before `Shares` exists, a zone only finishes changes that were checked when they began.
        self.shares.get().is_some() && self.shares().and_then(has_roles).unwrap_or(true)
    }

    fn restricts(&self, inodes: &[u64]) -> Result<bool> {
        self.shares()?.restricts(inodes)
    }

    async fn link_crosses_roles(
        &self,
        link: &[u64],
        target: &[u64],
        is_directory: bool,
    ) -> Result<bool> {
        let shares = self.shares()?;
        shares.link_crosses_roles(link, target, is_directory).await
    }

    fn follows_inodes(&self, who: &Context) -> bool {
        !matches!(self.binding(who), Ok(None))
    }
}

const fn needed(action: Action) -> Access {
    match action {
        Action::Stat | Action::Read => Access::View,
        Action::Write | Action::Create | Action::Delete => Access::Edit,
        Action::Administer => Access::Own,
    }
}

fn allows(effective: &EffectiveAccess<'_>, action: Action, target: Target<'_>) -> bool {
    let Some((_, above)) = target.inodes.split_last() else {
        // The target is the zone as a whole, such as a lock name that is not a path, so the key
        // decides.
        return target.path == "/";
    };
    match (action, effective.access(target.inodes)) {
        (Action::Stat, _) if above.is_empty() => true,
        (Action::Delete, Access::Edit) if exists(target) => effective.access(above) >= Access::Edit,
        (_, access) => access >= needed(action),
    }
}

/// Returns the indices of the targets that no role makes visible. A listing has many targets in one
/// directory, whose chain is walked only once.
fn without_view(effective: &EffectiveAccess<'_>, targets: &[Target<'_>]) -> Vec<usize> {
    let mut closed = Vec::new();
    let mut entered: Option<(&[u64], _)> = None;
    for (i, target) in targets.iter().enumerate() {
        let is_seen = match target.inodes {
            [directory @ .., inode] if !directory.is_empty() => {
                entered.take_if(|(known, _)| *known != directory);
                let (_, views) =
                    entered.get_or_insert_with(|| (directory, effective.views_in(directory)));
                views(*inode)
            }
            _ => allows(effective, Action::Stat, *target),
        };
        closed.extend((!is_seen).then_some(i));
    }
    closed
}

/// Returns whether the target exists. The inodes of a missing path end at its nearest existing
/// ancestor.
fn exists(target: Target<'_>) -> bool {
    target.inodes.len()
        > target
            .path
            .split('/')
            .filter(|name| !name.is_empty())
            .count()
}

/// Returns the result for a caller that lacks the required role. It is the same as if the files
/// hidden from the caller did not exist.
fn without_role(
    effective: &EffectiveAccess<'_>,
    ancestors: &HashSet<u64>,
    action: Action,
    target: Target<'_>,
) -> Result<()> {
    let mut known = target.inodes;
    while let [above @ .., last] = known
        && !above.is_empty()
        && !ancestors.contains(last)
        && effective.access(known) == Access::None
    {
        known = above;
    }
    let unknown = target.inodes.len() - known.len();
    let is_known = unknown == 0 && exists(target);
    let hidden = || denied("this path is not shared with you", target).with(HIDDEN, true);
    Err(match action {
        Action::Stat if is_known => return Ok(()),
        Action::Read if is_known => {
            denied("only part of this directory is shared with you", target)
        }
        Action::Stat | Action::Read => hidden(),
        _ if is_known || effective.access(known) < Access::Edit => denied(
            "your role does not allow changing this path; `nexus who` lists the owners, \
             who can share it with you",
            target,
        ),
        Action::Create if unknown == 1 && exists(target) => denied(
            "this name is taken by something that is not shared with you; choose another",
            target,
        ),
        _ => hidden(),
    })
}

fn denied(message: &'static str, target: Target<'_>) -> Error {
    Error::denied(message).with("path", target.path.escape_debug())
}
