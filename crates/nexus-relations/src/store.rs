//! The in-memory store of relationships. Objects have numeric ids, and each object's outgoing and
//! incoming edges are indexed.

use hashbrown::HashMap;
use nexus_kernel::{Error, Result, Revision, Timestamp};

use crate::schema::{CaveatId, KindId, RuleId};
use crate::tuple::Facts;

mod names;
mod sorted;

use names::Names;
use sorted::{Keyed, Sorted};

/// The numeric id of an object. An object keeps its id for the lifetime of the store, even without
/// tuples.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ObjectId(pub(crate) u32);

impl ObjectId {
    /// A placeholder for an object that no tuple names.
    pub(crate) const UNKNOWN: Self = Self(u32::MAX);
    /// A second placeholder, distinct from the first.
    pub(crate) const UNKNOWN_TOO: Self = Self(u32::MAX - 1);
}

/// One tuple, as stored under its object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Edge {
    pub(crate) relation: RuleId,
    pub(crate) holders: Holders,
    pub(crate) subject: ObjectId,
    pub(crate) traits: TraitsId,
    /// Stored in two halves, which avoids the padding that a `u64` would need.
    revision: [u32; 2],
}

/// Distinguishes a plain subject from a subject set, which is everyone who has some relation to an
/// object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Holders(u16);

impl Holders {
    /// The object itself.
    pub(crate) const ITSELF: Self = Self(0);

    pub(crate) const fn of(rule: RuleId) -> Self {
        Self(rule.0 + 1)
    }

    pub(crate) const fn rule(self) -> Option<RuleId> {
        match self.0 {
            0 => None,
            rule => Some(RuleId(rule - 1)),
        }
    }
}

/// The id of a tuple's condition and expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TraitsId(u32);

impl TraitsId {
    pub(crate) const NONE: Self = Self(0);
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Traits {
    pub(crate) expires: Option<Timestamp>,
    pub(crate) condition: Option<(CaveatId, Facts)>,
}

impl Edge {
    pub(crate) fn revision(&self) -> Revision {
        Revision(u64::from(self.revision[0]) << 32 | u64::from(self.revision[1]))
    }
}

/// Builds a sort key that orders edges by relation, with plain subjects before subject sets.
const fn key(relation: u16, holders: u16, other: u32) -> u64 {
    (relation as u64) << 48 | (holders as u64) << 32 | other as u64
}

impl Keyed for Edge {
    fn key(&self) -> u64 {
        key(self.relation.0, self.holders.0, self.subject.0)
    }
}

/// The identity of a tuple, in numeric ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) object: ObjectId,
    pub(crate) relation: RuleId,
    pub(crate) subject: ObjectId,
    pub(crate) holders: Holders,
}

#[derive(Debug, Default)]
pub(crate) struct Store {
    names: Names,
    /// The tuples of each object, indexed by its id.
    edges: Vec<Sorted<Edge>>,
    /// The reverse index from a subject to the relation, holders and object of its tuples. It is a
    /// map because most objects are never a subject.
    back: HashMap<ObjectId, Sorted<u64>>,
    /// While this is set, `back` is not maintained and the store must not be queried.
    is_loading: bool,
    /// Index 0 is never allocated, because it means "no traits".
    traits: Vec<Option<Traits>>,
    free_traits: Vec<u32>,
    tuples: usize,
}

impl Store {
    pub(crate) fn len(&self) -> usize {
        self.tuples
    }

    pub(crate) fn find(&self, kind: KindId, id: &str) -> Option<ObjectId> {
        self.names.find(kind, id)
    }

    /// Checks that there is room for this many more objects, whose ids total `bytes`.
    pub(crate) fn check_room(&self, objects: usize, bytes: usize) -> Result<()> {
        self.names.check_room(objects, bytes)
    }

    /// Returns the id of an object, allocating one if necessary.
    pub(crate) fn number(&mut self, kind: KindId, id: &str) -> ObjectId {
        let number = self.names.number(kind, id);
        if number.0 as usize == self.edges.len() {
            self.edges.push(Sorted::default());
        }
        number
    }

    pub(crate) fn name(&self, id: ObjectId) -> &str {
        self.names.name(id)
    }

    pub(crate) fn kind(&self, id: ObjectId) -> KindId {
        self.names.kind(id.0)
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = ObjectId> + use<> {
        (0..u32::try_from(self.edges.len()).expect("objects are numbered by u32")).map(ObjectId)
    }

    /// Starts a bulk load. Until [`Store::end_loading`], tuples may only be written.
    pub(crate) fn begin_loading(&mut self) {
        self.is_loading = true;
    }

    /// Builds the reverse index. One sort is cheaper than one insertion per tuple at scattered
    /// memory addresses.
    pub(crate) fn end_loading(&mut self) {
        let mut all = Vec::with_capacity(self.tuples);
        for (object, edge) in self.iter() {
            all.push((edge.subject, key(edge.relation.0, edge.holders.0, object.0)));
        }
        all.sort_unstable_by_key(|(subject, _)| *subject);
        for of_one in all.chunk_by(|one, other| one.0 == other.0) {
            let keys = of_one.iter().map(|(_, key)| *key).collect();
            self.back.insert(of_one[0].0, Sorted::of(keys));
        }
        self.is_loading = false;
    }

    /// Inserts a tuple, or replaces its traits and revision.
    pub(crate) fn insert(&mut self, link: Link, traits: Option<Traits>, revision: Revision) {
        self.remove(link);
        let traits = traits.map_or(TraitsId::NONE, |traits| self.keep(traits));
        let Revision(revision) = revision;
        let edge = Edge {
            relation: link.relation,
            holders: link.holders,
            subject: link.subject,
            traits,
            revision: [(revision >> 32) as u32, revision as u32],
        };
        self.edges[link.object.0 as usize].insert(edge);
        let back = key(link.relation.0, link.holders.0, link.object.0);
        if !self.is_loading {
            self.back.entry(link.subject).or_default().insert(back);
        }
        self.tuples += 1;
    }

    /// Deletes a tuple, and returns whether it existed.
    pub(crate) fn remove(&mut self, link: Link) -> bool {
        let edge = key(link.relation.0, link.holders.0, link.subject.0);
        let Some(edge) = self.edges[link.object.0 as usize].remove(edge) else {
            return false;
        };
        let back = key(link.relation.0, link.holders.0, link.object.0);
        if let Some(known) = self.back.get_mut(&link.subject) {
            known.remove(back);
        }
        if edge.traits != TraitsId::NONE {
            self.traits[edge.traits.0 as usize] = None;
            self.free_traits.push(edge.traits.0);
        }
        self.tuples -= 1;
        true
    }

    fn keep(&mut self, traits: Traits) -> TraitsId {
        if self.traits.is_empty() {
            self.traits.push(None);
        }
        let free = self.free_traits.pop();
        let id = free.unwrap_or_else(|| {
            self.traits.push(None);
            // Each entry belongs to a tuple, and there are fewer tuples than ids: see `check_room`.
            (self.traits.len() - 1) as u32
        });
        self.traits[id as usize] = Some(traits);
        TraitsId(id)
    }

    fn traits(&self, id: TraitsId) -> Option<&Traits> {
        self.traits.get(id.0 as usize)?.as_ref()
    }

    pub(crate) fn condition(&self, edge: &Edge) -> Option<&(CaveatId, Facts)> {
        self.traits(edge.traits)?.condition.as_ref()
    }

    pub(crate) fn expires(&self, edge: &Edge) -> Option<Timestamp> {
        self.traits(edge.traits)?.expires
    }

    /// Returns whether a tuple is unexpired.
    pub(crate) fn counts(&self, edge: &Edge, now: Timestamp) -> bool {
        self.expires(edge).is_none_or(|expires| now < expires)
    }

    /// Returns the tuples whose subject is this object or one of its subject sets, each with its
    /// object. `relation` optionally filters them.
    pub(crate) fn edges_into(
        &self,
        subject: ObjectId,
        relation: Option<RuleId>,
    ) -> impl Iterator<Item = (ObjectId, &Edge)> {
        let (first, last) = relation.map_or((0, u16::MAX), |relation| (relation.0, relation.0));
        let (first, last) = (key(first, 0, 0), key(last, u16::MAX, u32::MAX));
        let back = self.back.get(&subject).into_iter();
        let keys = back.flat_map(move |back| back.range(first, last));
        keys.map(move |key| {
            let (relation, holders) = (RuleId((key >> 48) as u16), Holders((key >> 32) as u16));
            let object = ObjectId(*key as u32);
            let edge = self.edge(object, relation, holders, subject);
            (object, edge.expect("both ends know of a tuple"))
        })
    }

    /// Returns every tuple, with its object.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (ObjectId, &Edge)> {
        self.objects()
            .flat_map(|object| self.all_edges(object).map(move |edge| (object, edge)))
    }

    /// Returns the tuple with exactly this object, relation and subject.
    pub(crate) fn edge(
        &self,
        object: ObjectId,
        relation: RuleId,
        holders: Holders,
        subject: ObjectId,
    ) -> Option<&Edge> {
        let edges = self.edges.get(object.0 as usize)?;
        edges.get(key(relation.0, holders.0, subject.0))
    }

    /// Returns all tuples of one relation of an object.
    pub(crate) fn edges(&self, object: ObjectId, relation: RuleId) -> impl Iterator<Item = &Edge> {
        self.range(
            object,
            key(relation.0, 0, 0),
            key(relation.0, u16::MAX, u32::MAX),
        )
    }

    /// Returns the tuples of a relation whose subject is a subject set.
    pub(crate) fn edges_to_holders(
        &self,
        object: ObjectId,
        relation: RuleId,
    ) -> impl Iterator<Item = &Edge> {
        self.range(
            object,
            key(relation.0, 1, 0),
            key(relation.0, u16::MAX, u32::MAX),
        )
    }

    /// Returns all tuples of an object.
    pub(crate) fn all_edges(&self, object: ObjectId) -> impl Iterator<Item = &Edge> {
        self.range(object, 0, u64::MAX)
    }

    /// Returns all tuples of an object as a slice, unless they are too many to be stored in one
    /// array.
    pub(crate) fn few_edges(&self, object: ObjectId) -> Option<&[Edge]> {
        self.edges.get(object.0 as usize)?.as_slice()
    }

    fn range(&self, object: ObjectId, first: u64, last: u64) -> impl Iterator<Item = &Edge> {
        let edges = self.edges.get(object.0 as usize);
        edges
            .into_iter()
            .flat_map(move |edges| edges.range(first, last))
    }
}

/// Builds the error for running out of object ids.
fn full() -> Error {
    Error::limit(
        "a zone's relationships can name at most 4 billion objects; delete the \
         relationships of objects that no longer exist",
    )
}
