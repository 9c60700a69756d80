//! A cache of all groups that a user or agent belongs to, directly or through nested groups. An
//! entry is computed on first use and invalidated by every change that could affect it. The passage
//! of time invalidates nothing, because each membership is cached with its expiry.

use std::collections::{BTreeMap, BinaryHeap};
use std::sync::{Mutex, OnceLock, PoisonError};

use hashbrown::{HashMap, HashSet};
use nexus_kernel::Timestamp;

use super::marks::Marks;
use crate::schema::RuleId;
use crate::store::{Holders, Link, ObjectId, Store};

/// A principal's membership of a group, through the path that expires last.
#[derive(Clone, Copy, Debug)]
pub(super) struct Membership {
    pub(super) group: ObjectId,
    /// The group's direct member on that path: the principal, or another of its groups.
    pub(super) through: ObjectId,
    /// The last time at which the membership is valid.
    pub(super) last: Timestamp,
}

type Found = (Box<[Membership]>, Marks);

#[derive(Debug, Default)]
pub(super) struct Groups {
    /// A cache slot for every principal that has been added to a group.
    memberships: HashMap<ObjectId, OnceLock<Found>>,
    /// The principals whose slots are filled, so that invalidating them costs no more than filling
    /// them did.
    filled: Mutex<HashSet<ObjectId>>,
}

impl Groups {
    /// Invalidates the cache entries that a written or deleted membership could affect.
    pub(super) fn note(&mut self, link: Link) {
        if link.holders == Holders::ITSELF {
            self.memberships.insert(link.subject, OnceLock::new());
            return;
        }
        let filled = self
            .filled
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner);
        for principal in std::mem::take(filled) {
            self.memberships.insert(principal, OnceLock::new());
        }
    }

    /// Returns the memberships of a principal, including expired ones, sorted by group, and the
    /// marks of those groups.
    pub(super) fn of(
        &self,
        store: &Store,
        member: RuleId,
        principal: ObjectId,
    ) -> (&[Membership], Marks) {
        let Some(place) = self.memberships.get(&principal) else {
            return (&[], Marks::default());
        };
        let (memberships, marks) = place.get_or_init(|| {
            let found = find(store, member, principal);
            let mut filled = self.filled.lock().unwrap_or_else(PoisonError::into_inner);
            filled.insert(principal);
            found
        });
        (memberships, *marks)
    }
}

/// Finds a principal's groups with Dijkstra's algorithm for widest paths. A path expires when its
/// first tuple to expire does.
fn find(store: &Store, member: RuleId, principal: ObjectId) -> Found {
    let above = |inner, last: Timestamp| {
        store
            .edges_into(inner, Some(member))
            .map(move |(group, edge)| {
                let own = store
                    .expires(edge)
                    .map(|end| Timestamp(end.0.saturating_sub(1)));
                (own.map_or(last, |own| own.min(last)), group, inner)
            })
    };
    let mut found = BTreeMap::new();
    let mut ahead: BinaryHeap<_> = above(principal, Timestamp(i64::MAX)).collect();
    while let Some((last, group, through)) = ahead.pop() {
        found.entry(group).or_insert_with(|| {
            ahead.extend(above(group, last));
            Membership {
                group,
                through,
                last,
            }
        });
    }
    let marks = found.keys().copied().fold(Marks::default(), Marks::with);
    (found.into_values().collect(), marks)
}
