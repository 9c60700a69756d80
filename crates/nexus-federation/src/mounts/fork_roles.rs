//! Keeps files in their restricted directories when they change zones inside a fork.
//!
//! Such a move or copy merges as an unrelated new file, so the merge cannot say who gains read access.

use std::collections::BTreeSet;

use nexus_api::run_forks::subfork_of;
use nexus_fs::{At, FileKind, Ino};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;
use nexus_service_api::helpers::none_if;
use serde::{Deserialize, Serialize};

use crate::site::Site;
use crate::transport::calls::Call;
use crate::transport::messages::{ForkCall, MoveCall};

const MAY_GAIN_READERS: &str = "in a proposal, a run or a fork, files cannot be moved or copied from a \
    restricted directory to another zone, because the review could not show who gains read access; choose \
    a destination in the same zone, or do this outside the fork, or ask someone who can";

/// The inodes whose roles apply to a path in a fork, in the fork or as originals. Each is named with its zone.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct RolesInFork {
    /// The zone and the path of the whole fork.
    fork: (String, String),
    /// Those that are restricted or have a denial.
    barriers: BTreeSet<(String, u64)>,
    /// Those that are shared with someone.
    shared: BTreeSet<(String, u64)>,
    has_barriers_inside: bool,
}

impl RolesInFork {
    fn may_gain_readers_at(&self, to: &Self) -> bool {
        self.has_barriers_inside
            || !self.barriers.is_subset(&to.barriers)
            || !self.barriers.is_empty() && !to.shared.is_subset(&self.shared)
    }
}

#[compile_once]
impl Site {
    /// Refuses a move or a copy between the zones of one fork if more people might read the result after
    /// the merge. Each end is a zone and a path in it. The caller must be able to see the source.
    pub(crate) async fn check_stays_restricted(
        &self,
        ends: [(&str, &str); 2],
        follows: bool,
    ) -> Result<()> {
        if ends.iter().all(|it| subfork_of(it.1).is_none()) {
            return Ok(());
        }
        let mut found: Vec<Option<RolesInFork>> = Vec::new();
        for (zone, path) in ends {
            let call = MoveCall::RolesInFork(path.to_owned(), follows);
            found.push(self.ask_about_moves(zone, call).await?);
        }
        match found.as_slice() {
            // Without the fact `zone_mount`, so that no client copies and removes instead.
            [Some(from), Some(to)] if from.fork == to.fork && from.may_gain_readers_at(to) => {
                Err(Error::unsupported(MAY_GAIN_READERS))
            }
            _ => Ok(()),
        }
    }

    /// Describes a path of this zone, which need not exist. Returns `None` if it is not in a fork.
    pub(super) async fn roles_in_fork(
        &self,
        path: &str,
        follows: bool,
    ) -> Result<Option<RolesInFork>> {
        let files = self.state.files(&Context::system());
        let entry = match follows {
            true => files.stat(path, At::Latest).await,
            false => files.lstat(path, At::Latest).await,
        };
        let entry = none_if(Kind::NotFound, entry)?;
        let mut inodes = Vec::from_iter(entry.as_ref().map(|it| it.ino));
        // A file's inode leads to only one of its names, so its directory is added.
        let mut above = path.trim_end_matches('/');
        while let Some((parent, _)) = above.rsplit_once('/').filter(|it| !it.0.is_empty()) {
            if let Some(found) = none_if(Kind::NotFound, files.stat(parent, At::Latest).await)? {
                inodes.push(found.ino);
                break;
            }
            above = parent;
        }
        let Some(mut roles) = self.roles_above(inodes).await? else {
            return Ok(None);
        };
        let directory = entry.filter(|it| it.kind == FileKind::Directory);
        let mut next = directory.map(|it| it.ino);
        while let Some(ino) = next {
            roles.has_barriers_inside |= self.state.shares.has_barriers_inside(ino.0).await?;
            next = files.inode_in_origin(ino).await?;
        }
        Ok(Some(roles))
    }

    /// Describes the mount point of the subfork with this reference.
    pub(super) async fn roles_at_subfork(&self, id: &str) -> Result<Option<RolesInFork>> {
        let mounts = self.state.mounts.all();
        let point = mounts.values().find(|it| it.reference == id);
        let point = point.map(|it| Ino(it.ino)).ok_or_else(mount_ended)?;
        self.roles_above(vec![point]).await
    }

    /// Collects the roles on some inodes, on their originals, and above all of them. The first inode
    /// decides which fork is meant.
    async fn roles_above(&self, mut pending: Vec<Ino>) -> Result<Option<RolesInFork>> {
        let (state, files) = (&self.state, self.state.files(&Context::system()));
        let Some(first) = pending.first().copied() else {
            return Ok(None);
        };
        let Some((fork, _)) = files.fork_of_inode(first).await? else {
            return Ok(None);
        };
        let (mut roles, mut seen) = (RolesInFork::default(), BTreeSet::new());
        if let Some(reference) = subfork_of(&fork).and_then(|id| state.references.get(id))
            && let Some(parent) = &reference.holder
        {
            let call = Call::Fork(ForkCall::RolesAbove(reference.id.clone()));
            let above: Option<RolesInFork> = self.call(parent, call).await?;
            roles = above.ok_or_else(mount_ended)?;
            // A subzone's root has only a copy of the roles at its mount point.
            seen.insert(Ino::ROOT.0);
        } else {
            roles.fork = (state.name.clone(), fork);
        }
        while let Some(ino) = pending.pop() {
            if !seen.insert(ino.0) {
                continue;
            }
            let way = state.zone.places().way_to(ino.0).await?;
            pending.extend(way.unwrap_or_default().1.into_iter().map(Ino));
            pending.extend(files.inode_in_origin(ino).await?);
            for role in state.shares.role_texts(&Context::system(), ino.0).await? {
                let holder = (state.name.clone(), ino.0);
                match role == "stop" || role.starts_with("denied@") {
                    true => roles.barriers.insert(holder),
                    false => roles.shared.insert(holder),
                };
            }
        }
        Ok(Some(roles))
    }
}
