//! The directories that lead to what is shared with somebody.
//!
//! Where their grants lie is remembered until something moves or a relationship changes. That only says where
//! to look: a directory counts once the tree and the roles of now show something below it.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use nexus_kernel::{Result, Revision};
use nexus_relations::Access;
use nexus_service_api::Context;
use parking_lot::Mutex;

use super::shares::Shares;

/// Beyond so many callers and inodes in all, those remembered before are forgotten.
const REMEMBERED_MAX: usize = 1_000_000;

/// The inodes with a grant for one caller, under each directory above them.
type Below = HashMap<u64, Vec<u64>>;

/// The revision of the relationships, and the moves of the tree.
type Stamp = (Revision, u64);

#[derive(Default)]
pub(super) struct Ways(Mutex<Remembered>);

#[derive(Default)]
struct Remembered {
    stamp: Stamp,
    by_caller: HashMap<String, Arc<Below>>,
    size: usize,
}

impl Ways {
    fn recall(&self, stamp: Stamp, caller: &str) -> Option<Arc<Below>> {
        let known = self.0.lock();
        let below = known.by_caller.get(caller);
        below.filter(|_| known.stamp == stamp).cloned()
    }

    fn remember(&self, stamp: Stamp, caller: String, below: Arc<Below>) {
        let size = 1 + below.values().map(Vec::len).sum::<usize>();
        let mut known = self.0.lock();
        if known.stamp != stamp || known.size + size > REMEMBERED_MAX {
            *known = Remembered {
                stamp,
                ..Remembered::default()
            };
        }
        known.size += size;
        known.by_caller.insert(caller, below);
    }
}

impl Shares {
    /// Those of these inodes that lead to something shared with the caller, and maybe others that do.
    pub(super) async fn ways_among(&self, who: &Context, inodes: &[u64]) -> Result<HashSet<u64>> {
        let below = self.grants_below(who).await?;
        let mut ways = HashSet::new();
        for directory in inodes {
            for granted in below.get(directory).into_iter().flatten() {
                if ways.contains(directory) {
                    break;
                }
                if let Some((_, mut way)) = self.places.way_to(*granted).await?
                    && self.standing(who, |standing| standing.access(&way) >= Access::View)?
                    && self.run_forks_on(&way).await?.is_none()
                {
                    way.pop();
                    ways.extend(way);
                }
            }
        }
        Ok(ways)
    }

    async fn grants_below(&self, who: &Context) -> Result<Arc<Below>> {
        #[expect(
            clippy::redundant_closure_for_method_calls,
            reason = "the method would be that of one lifetime"
        )]
        let has_roles = self.standing(who, |standing| standing.has_roles())?;
        if !has_roles {
            return Ok(Arc::default());
        }
        // Taken first, so that what changes during the walk voids it.
        let revision = self.ledger.index()?.engine().revision();
        let stamp = self.places.moves().map(|moves| (revision, moves));
        let caller = who.principal.actor();
        if let Some(below) = stamp.and_then(|stamp| self.ways.recall(stamp, &caller)) {
            return Ok(below);
        }
        let mut below = Below::new();
        for granted in self.standing(who, |standing| Vec::from_iter(standing.granted()))? {
            let (_, mut way) = self.places.way_to(granted).await?.unwrap_or_default();
            way.pop();
            for directory in way {
                below.entry(directory).or_default().push(granted);
            }
        }
        let below = Arc::new(below);
        if let Some(stamp) = stamp {
            self.ways.remember(stamp, caller, Arc::clone(&below));
        }
        Ok(below)
    }
}
