//! Finds barriers, which are directories that are restricted or have a denial, below a directory or
//! on the way to a symbolic link's target.

use nexus_api::Role;
use nexus_kernel::Result;
use nexus_relations::{Filter, Paging};

use super::shares::Shares;

impl Shares {
    /// Returns the inodes of all directories that are restricted or have a denial.
    pub(super) fn all_barriers(&self) -> Result<Vec<u64>> {
        let index = self.relation_store.index()?;
        let filter = Filter {
            relation: Some(Role::Denied.as_str()),
            ..Filter::default()
        };
        let denials = index.engine().read(&filter, Paging::ALL)?.items;
        let denied = denials.iter().filter_map(|(tuple, _)| tuple.object.inode());
        Ok(index.stops().chain(denied).collect())
    }

    /// Returns whether an inode, or anything below it, is restricted or has a denial.
    pub async fn has_barriers(&self, top: u64) -> Result<bool> {
        let (_, way) = self
            .places
            .way_to(top)
            .await?
            .unwrap_or((String::new(), vec![top]));
        let below = self.barriers_below(&way, self.all_barriers()?).await?;
        Ok(!below.is_empty() || self.restricts(&[top])?)
    }

    /// Returns whether anything below an inode is restricted or has a denial.
    pub async fn has_barriers_inside(&self, top: u64) -> Result<bool> {
        let Some((top, way)) = self.places.way_to(top).await? else {
            return Ok(false);
        };
        let below = self.barriers_below(&way, self.all_barriers()?).await?;
        Ok(below.iter().any(|(path, _)| *path != top))
    }

    /// See [`Authorizer::link_crosses_roles`](nexus_service_api::Authorizer::link_crosses_roles).
    /// Below their common ancestor, the path to the link must have no grant, and the path to the
    /// target must have no restriction or denial.
    pub(super) async fn link_crosses_roles(
        &self,
        link: &[u64],
        target: &[u64],
        is_directory: bool,
    ) -> Result<bool> {
        let (from, to) = (self.originals(link).await?, self.originals(target).await?);
        let pairs = from.iter().zip(&to);
        let common = pairs.take_while(|(one, other)| one == other).count();
        let now = self.clock.now();
        let is_shared = !self
            .relation_store
            .index()?
            .grants(&from[common..], now)
            .is_empty();
        if is_shared || self.restricts(&to[common..])? {
            return Ok(true);
        }
        if !is_directory {
            return Ok(false);
        }
        let below = self.barriers_below(target, self.all_barriers()?).await?;
        Ok(below.iter().any(|(_, way)| !from.starts_with(way)))
    }

    /// Returns the inodes that determine the roles on a path. In a run fork, these are the inodes
    /// of the originals.
    async fn originals(&self, inodes: &[u64]) -> Result<Vec<u64>> {
        let fork = self.run_forks_on(inodes).await?;
        Ok(fork.map_or_else(|| inodes.to_vec(), |fork| fork.originals))
    }

    /// Returns the `barriers` that are at or below the last inode of `directory`, sorted by path.
    /// In a run fork, their copies count. Each is returned with its path and the inodes that
    /// determine its roles.
    pub(super) async fn barriers_below(
        &self,
        directory: &[u64],
        mut barriers: Vec<u64>,
    ) -> Result<Vec<(String, Vec<u64>)>> {
        barriers.sort_unstable();
        barriers.dedup();
        let mut candidates = barriers.clone();
        if self.run_forks_on(directory).await?.is_some() {
            candidates.extend(self.places.forked_inodes(directory, &barriers).await?);
        }
        let mut found = Vec::new();
        for inode in candidates {
            let (path, way) = self.places.way_to(inode).await?.unwrap_or_default();
            if !directory.last().is_some_and(|top| way.contains(top)) {
                continue;
            }
            let way = self.originals(&way).await?;
            if way
                .last()
                .is_some_and(|last| barriers.binary_search(last).is_ok())
            {
                found.push((path, way));
            }
        }
        found.sort_unstable();
        found.dedup();
        Ok(found)
    }
}
