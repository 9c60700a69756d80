//! All groups of a user or agent, however they are nested. They are found when first asked for, and forgotten by every
//! change that could alter them. Time alters nothing: each membership is kept with its end.

use std::collections::{BTreeMap, BinaryHeap};
use std::sync::{Mutex, OnceLock, PoisonError};

use hashbrown::{HashMap, HashSet};
use nexus_kernel::Timestamp;

use super::marks::Marks;
use crate::schema::RuleId;
use crate::store::{Holders, Link, ObjectId, Store};

/// The way into a group that lasts longest.
#[derive(Clone, Copy, Debug)]
pub(super) struct Membership {
    pub(super) group: ObjectId,
    /// The direct member on that way: the principal, or another of its groups.
    pub(super) through: ObjectId,
    /// The last moment at which it counts.
    pub(super) last: Timestamp,
}

type Found = (Box<[Membership]>, Marks);

#[derive(Debug, Default)]
pub(super) struct Groups {
    /// A place for everybody who was put into a group.
    memberships: HashMap<ObjectId, OnceLock<Found>>,
    /// Whose places are filled, so that forgetting costs no more than finding did.
    filled: Mutex<HashSet<ObjectId>>,
}

impl Groups {
    /// Takes note that a membership was written or deleted.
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

    /// The memberships of a principal, expired ones too, sorted by group; and the marks of those groups.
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

/// Dijkstra's algorithm for widest paths: a way lasts as long as its shortest-lived tuple.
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
