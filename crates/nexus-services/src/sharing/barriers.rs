//! Finds the restricted and denied directories below a directory.

use nexus_api::Role;
use nexus_kernel::Result;
use nexus_relations::{Filter, Paging};

use super::files::STOP;
use super::shares::Shares;

impl Shares {
    /// The directories that are restricted, or at which somebody is denied.
    pub(super) fn all_barriers(&self) -> Result<Vec<u64>> {
        let mut barriers = Vec::new();
        for relation in [STOP, Role::Denied.as_str()] {
            let filter = Filter {
                relation: Some(relation),
                ..Filter::default()
            };
            let tuples = self.ledger.index()?.engine().read(&filter, Paging::ALL)?;
            barriers.extend(
                tuples
                    .items
                    .iter()
                    .filter_map(|(tuple, _)| tuple.object.inode()),
            );
        }
        Ok(barriers)
    }

    /// Those of the `barriers` that are the last of these inodes or below it, by path. In a run fork their copies
    /// count. Each comes with its path and the inodes that its roles go by.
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
            let fork = self.run_forks_on(&way).await?;
            let way = fork.map_or(way, |fork| fork.originals);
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
