//! Run forks: the forks that Nexus makes for a run, a sandbox or a workflow's command.
//!
//! No relationship is stored for them. A run fork is hidden from all but its maker, and for the maker each file
//! in it has today's roles of its original. Both follow from the fork's own record, so they hold from its first
//! commit, in history, and for the forks of earlier releases.

use nexus_api::{Grant, Role, Sharing};
use nexus_kernel::{Error, Result};
use nexus_relations::Access;
use nexus_service_api::{Action, Context, Place, Rights, RunForkPath, Target};

use super::shares::Shares;
use super::standing::{CLOSED, Standing};

/// A path into a run fork, as one caller's roles are asked about it.
pub(super) struct InRunFork {
    /// Those of the originals; [`CLOSED`] from the top of somebody else's fork on.
    pub inodes: Vec<u64>,
    /// The index of the innermost fork's top directory.
    top: usize,
}

impl InRunFork {
    /// The target to ask roles about.
    pub(super) fn target<'a>(fork: Option<&'a Self>, target: Target<'a>) -> Target<'a> {
        Target {
            path: target.path,
            inodes: fork.map_or(target.inodes, |fork| &fork.inodes),
        }
    }

    /// Whether the path ends at the top of a fork of the caller's own.
    pub(super) fn is_own_top(&self) -> bool {
        self.top + 1 == self.inodes.len() && !self.inodes.contains(&CLOSED)
    }

    /// What the maker may do beyond the roles of the originals: remove the fork, and change a fork of a directory
    /// that they can only view. Such a fork cannot be merged.
    pub(super) fn allows(&self, standing: &Standing<'_>, action: Action, exists: bool) -> bool {
        let is_scratch = standing.access(&self.inodes[..=self.top]) == Access::View
            && standing.access(&self.inodes) >= Access::View;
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

    /// None for a path that leads through no run fork.
    pub(super) async fn in_run_fork(
        &self,
        who: &Context,
        inodes: &[u64],
    ) -> Result<Option<InRunFork>> {
        let Some(RunForkPath { originals, forks }) = self.run_forks_on(inodes).await? else {
            return Ok(None);
        };
        let delegation = self.keys.delegation(&who.principal);
        let holder = delegation.map_or_else(|| who.principal.actor(), |chain| chain.from.actor());
        let mut fork = InRunFork {
            inodes: originals,
            top: 0,
        };
        for (top, maker) in forks {
            fork.top = top;
            if who.principal.rights != Rights::Admin && self.behind(&maker) != holder {
                fork.inodes[top..].fill(CLOSED);
            }
        }
        Ok(Some(fork))
    }

    /// The path of the run fork that a path is in, its maker, and the inodes of the originals.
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

    /// Who may use a path: by roles and public links or, in a run fork, as its maker.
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

    /// Roles that were given in a run fork would have no effect, so giving them is refused.
    pub(super) async fn check_outside_run_forks(&self, place: &Place) -> Result<()> {
        match self.run_forks_on(&place.inodes).await? {
            None => Ok(()),
            Some(_) => Err(Error::denied(
                "the fork of a run is private to its maker and cannot be shared; keep the run, or copy the files out of it",
            )
            .with("path", place.path.escape_debug())),
        }
    }
}
