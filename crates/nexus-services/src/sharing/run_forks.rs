//! Access control for run forks, which are the forks that Nexus creates for a run, a sandbox or a
//! workflow's command.
//!
//! No relationships are stored for run forks. A run fork is hidden from everyone but its creator,
//! who has on each file the roles that they currently have on its original. Both rules follow from
//! the fork's own record, so they apply from its first commit, in history, and to forks created by
//! earlier releases.
//!
//! A subfork is a run fork that the system makes of a subzone, for a fork in its parent. It is open to
//! the guests who come through that fork, and hidden from all other guests, including administrators.

use nexus_api::run_forks::{SUBFORK, subfork_of};
use nexus_api::{Grant, Role, Sharing, proposal_paths};
use nexus_kernel::{Error, Kind, Result};
use nexus_relations::Access;
use nexus_service_api::guest::PEER;
use nexus_service_api::helpers::none_if;
use nexus_service_api::{Action, Context, Place, Principal, Rights, RunForkPath, Target};

use super::effective_access::{CLOSED, EffectiveAccess};
use super::shares::Shares;

/// Returns the ids of the subforks that a guest was admitted to. Its key id begins with the id of its
/// reference: that of a subfork or, for a merge, those of both sides with `+` between them.
fn admitted_to(who: &Principal) -> Option<&str> {
    let key = who.key_id.as_deref().filter(|it| it.starts_with(SUBFORK))?;
    let is_local = !who.guest()?.from.starts_with(PEER);
    key.split(':').next().filter(|_| is_local)
}

/// Returns whether a guest came through the mount of a subfork.
pub(super) fn is_in_subfork(who: &Principal) -> bool {
    admitted_to(who).is_some_and(|ids| !ids.contains('+'))
}

/// Returns whether a target is in a subfork that the guest did not enter, or outside the one that it did.
pub(super) fn is_across_subfork(who: &Principal, target: Target<'_>) -> bool {
    if who.guest().is_none() || !target.path.starts_with('/') {
        return false;
    }
    match subfork_of(target.path) {
        Some(id) => !admitted_to(who).is_some_and(|ids| ids.contains(id)),
        None => is_in_subfork(who) && !(target.path == "/" && target.inodes.is_empty()),
    }
}

/// A path inside a run fork, translated for checking one caller's roles.
pub(super) struct InRunFork {
    /// The inodes of the originals, replaced by [`CLOSED`] from the top of another caller's fork
    /// downwards.
    pub inodes: Vec<u64>,
    /// The index of the innermost fork's top directory.
    top: usize,
}

impl InRunFork {
    /// Returns the target on which to check roles. The top of a proposal stands for the root.
    pub(super) fn target<'a>(fork: Option<&'a Self>, target: Target<'a>) -> Target<'a> {
        match (fork, proposal_paths::id_of(target.path)) {
            (None, _) => target,
            (Some(fork), None) => Target {
                path: target.path,
                inodes: &fork.inodes,
            },
            (Some(fork), Some(_)) => Target {
                path: proposal_paths::ordinary(target.path),
                inodes: &fork.inodes[1..],
            },
        }
    }

    /// Returns whether the innermost fork on a path is a proposal, which allows nothing beyond the roles.
    pub(super) fn is_proposal(&self, path: &str) -> bool {
        self.top == 1 && proposal_paths::contains(path)
    }

    /// Returns whether the path is the top directory of the caller's own fork.
    pub(super) fn is_own_top(&self) -> bool {
        self.top + 1 == self.inodes.len() && !self.inodes.contains(&CLOSED)
    }

    /// Returns whether the creator may do this beyond the roles on the originals. The creator may
    /// remove the fork, and may change a fork of a directory that they can only view. Such a fork
    /// cannot be merged.
    pub(super) fn allows(
        &self,
        effective: &EffectiveAccess<'_>,
        action: Action,
        exists: bool,
    ) -> bool {
        let is_scratch = effective.access(&self.inodes[..=self.top]) == Access::View
            && effective.access(&self.inodes) >= Access::View;
        match action {
            Action::Delete => is_scratch || exists && self.is_own_top(),
            Action::Write | Action::Create => is_scratch,
            Action::Stat | Action::Read | Action::Administer => false,
        }
    }
}

impl Shares {
    pub(crate) async fn run_forks_on(&self, inodes: &[u64]) -> Result<Option<RunForkPath>> {
        match self.places.may_be_run_forks(inodes) {
            true => self.places.run_forks_on(inodes).await,
            false => Ok(None),
        }
    }

    /// Translates a path for role checks. Returns `None` if the path is not in a run fork.
    pub(super) async fn in_run_fork(
        &self,
        who: &Context,
        Target { path, inodes }: Target<'_>,
    ) -> Result<Option<InRunFork>> {
        let Some(RunForkPath { originals, forks }) = self.run_forks_on(inodes).await? else {
            return Ok(None);
        };
        let delegation = self.delegation(&who.principal);
        let holder = delegation.map_or_else(|| who.principal.actor(), |chain| chain.from.actor());
        let mut fork = InRunFork {
            inodes: originals,
            top: 0,
        };
        let entered =
            proposal_paths::id_of(path).filter(|id| who.principal.entered_proposal() == Some(*id));
        let admission = admitted_to(&who.principal).or(entered);
        let system = admission.map(|_| Principal::system().actor());
        // A guest has roles only below its mounted directory. The root follows, as the subfork's original.
        if is_in_subfork(&who.principal) && inodes.len() > 1 {
            fork.inodes[0] = inodes[1];
        }
        for (top, maker) in forks {
            fork.top = top;
            if system.as_ref() == Some(&maker) {
                continue;
            }
            if who.principal.rights != Rights::Admin && self.behind(&maker) != holder {
                fork.inodes[top..].fill(CLOSED);
            }
        }
        Ok(Some(fork))
    }

    /// Returns the path of the run fork that contains a path, the fork's creator, and the inodes of
    /// the originals.
    pub(super) async fn run_fork_of(
        &self,
        path: &str,
        inodes: &[u64],
    ) -> Result<Option<(String, String, Vec<u64>)>> {
        let found = self.run_forks_on(inodes).await?;
        Ok(found.and_then(|mut found| {
            let (top, maker) = found.forks.pop()?;
            let names: Vec<_> = path.split('/').take(top + 1).collect();
            Some((names.join("/"), self.behind(&maker), found.originals))
        }))
    }

    /// Returns who can access a path: its roles and public links or, in a run fork, only the fork's
    /// creator.
    pub(super) async fn users_of(&self, path: &str, inodes: &[u64]) -> Result<Sharing> {
        let mut sharing = self.sharing_with_links(path, inodes)?;
        if let Some((fork, maker, _)) = self.run_fork_of(path, inodes).await? {
            sharing.restricted_at = Some(fork.clone());
            sharing.grants = vec![Grant {
                path: fork,
                subject: maker,
                role: Role::Editor,
                until: None,
            }];
        }
        Ok(sharing)
    }

    /// Returns [`Sharing::origin_restricted`] for a place that the caller may read.
    pub(super) async fn is_origin_restricted(&self, who: &Context, place: &Place) -> Result<bool> {
        let fork = self.run_forks_on(&place.inodes).await?;
        let original = fork.and_then(|mut it| it.originals.pop());
        let Some(original) = original.filter(|_| place.is_directory) else {
            return Ok(false);
        };
        // A subfork's guest can read no path outside it, but was admitted by its roles on the originals.
        if !is_in_subfork(&who.principal)
            && let Some((path, _)) = self.places.way_to(original).await?
        {
            let found = self.places.find(who, Action::Read, &path).await;
            let found = none_if(Kind::PermissionDenied, none_if(Kind::NotFound, found))?;
            if found.flatten().is_none() {
                return Ok(true);
            }
        }
        self.restricts(&[original])
    }

    /// Refuses to give roles inside a run fork, where they would have no effect.
    pub(super) async fn check_outside_run_forks(&self, place: &Place) -> Result<()> {
        match self.run_forks_on(&place.inodes).await? {
            None => Ok(()),
            Some(_) => Err(Error::denied(
                "the fork of a run is private to its creator and cannot be shared; keep \
                 the run, or copy the files out of it",
            )
            .with("path", place.path.escape_debug())),
        }
    }
}
