//! Finds the ancestors of the files that are shared with a caller. Those directories must be
//! visible so that the caller can navigate to the files.
//!
//! The locations of a caller's grants are cached until a move or a relationship change. The cache
//! is only a hint: a directory counts as an ancestor only if the current tree and roles show
//! something visible below it.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use nexus_kernel::{Result, Revision};
use nexus_relations::Access;
use nexus_service_api::Context;
use parking_lot::Mutex;

use super::shares::Shares;

/// The cache is cleared when it would exceed this many callers and inodes in total.
const CACHED_MAX: usize = 1_000_000;

/// Maps each ancestor directory to the inodes below it that have a grant for one caller.
type Below = HashMap<u64, Vec<u64>>;

/// The version that a cache entry is valid for: the revision of the relationships, and the tree's
/// count of moves.
type Stamp = (Revision, u64);

#[derive(Default)]
pub(super) struct GrantAncestors(Mutex<AncestorCache>);

#[derive(Default)]
struct AncestorCache {
    stamp: Stamp,
    by_caller: HashMap<String, Arc<Below>>,
    size: usize,
}

impl GrantAncestors {
    fn recall(&self, stamp: Stamp, caller: &str) -> Option<Arc<Below>> {
        let known = self.0.lock();
        let below = known.by_caller.get(caller);
        below.filter(|_| known.stamp == stamp).cloned()
    }

    fn remember(&self, stamp: Stamp, caller: String, below: Arc<Below>) {
        let size = 1 + below.values().map(Vec::len).sum::<usize>();
        let mut known = self.0.lock();
        if known.stamp != stamp || known.size + size > CACHED_MAX {
            *known = AncestorCache {
                stamp,
                ..AncestorCache::default()
            };
        }
        known.size += size;
        known.by_caller.insert(caller, below);
    }
}

impl Shares {
    /// Returns those of `inodes` that are ancestors of something shared with the caller. The result
    /// may include other such ancestors too.
    pub(super) async fn grant_ancestors_among(
        &self,
        who: &Context,
        inodes: &[u64],
    ) -> Result<HashSet<u64>> {
        let below = self.grants_below(who).await?;
        let mut ancestors = HashSet::new();
        let mut mounted = who.principal.guest().map(|guest| guest.directory);
        // A subfork stands for the whole zone.
        let subfork = mounted.take_if(|_| super::run_forks::is_in_subfork(&who.principal));
        for directory in inodes {
            for granted in below.get(directory).into_iter().flatten() {
                if ancestors.contains(directory) {
                    break;
                }
                if let Some((_, mut way)) = self.way_to_grant(*granted).await?
                    && self.with_access(who, |effective| {
                        effective.access(&[subfork.as_slice(), &way].concat()) >= Access::View
                    })?
                    && self.run_forks_on(&way).await?.is_none()
                {
                    way.pop();
                    // What is above the mounted directory stays hidden from a guest.
                    let is_above = |inode: &u64| mounted.is_some_and(|top| top != *inode);
                    ancestors.extend(way.into_iter().skip_while(is_above));
                }
            }
        }
        Ok(ancestors)
    }

    async fn grants_below(&self, who: &Context) -> Result<Arc<Below>> {
        #[expect(
            clippy::redundant_closure_for_method_calls,
            reason = "the method would be that of one lifetime"
        )]
        let has_roles = self.with_access(who, |effective| effective.has_roles())?;
        if !has_roles {
            return Ok(Arc::default());
        }
        // Read the stamp first, so that a change during the walk invalidates the cached result.
        let revision = self.relation_store.index()?.engine().revision();
        let stamp = self.places.moves().map(|moves| (revision, moves));
        let mut caller = who.principal.actor();
        for group in who.principal.guest().iter().flat_map(|guest| &guest.groups) {
            caller.extend([" ", group]);
        }
        if let Some(below) = stamp.and_then(|stamp| self.ancestors.recall(stamp, &caller)) {
            return Ok(below);
        }
        let mut below = Below::new();
        for granted in self.with_access(who, |effective| Vec::from_iter(effective.granted()))? {
            let (_, mut way) = self.way_to_grant(granted).await?.unwrap_or_default();
            way.pop();
            for directory in way {
                below.entry(directory).or_default().push(granted);
            }
        }
        let below = Arc::new(below);
        if let Some(stamp) = stamp {
            self.ancestors.remember(stamp, caller, Arc::clone(&below));
        }
        Ok(below)
    }
}
