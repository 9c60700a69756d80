//! Detects the one expected difference from OpenFGA. When OpenFGA finds a cycle on the right of
//! `but not`, it treats the subject as excluded. Nexus treats a cycle as an empty set.

use std::collections::BTreeSet;

use nexus_relations::{Engine, Expansion, Subject, Tuple};

use crate::world::NOW;

/// Returns whether a check reaches an exclusion whose right side leads into a cycle.
pub(crate) fn excludes_a_circle(engine: &Engine, question: &Tuple) -> bool {
    let asked = Subject {
        object: question.object.clone(),
        relation: Some(question.relation.clone()),
    };
    let sets = reached(engine, vec![asked]).into_iter();
    let excluded = sets.flat_map(|set| parts(engine, &set, Side::Excluded));
    let is_on_circle = |set: &Subject| reached(engine, parts(engine, set, Side::Any)).contains(set);
    reached(engine, excluded.collect()).iter().any(is_on_circle)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Any,
    Excluded,
}

/// Returns these sets and, transitively, all sets that they are built from.
fn reached(engine: &Engine, mut ahead: Vec<Subject>) -> BTreeSet<Subject> {
    let mut found = BTreeSet::new();
    while let Some(set) = ahead.pop() {
        if found.insert(set.clone()) {
            ahead.extend(parts(engine, &set, Side::Any));
        }
    }
    found
}

fn parts(engine: &Engine, set: &Subject, side: Side) -> Vec<Subject> {
    let Some(relation) = &set.relation else {
        return Vec::new();
    };
    let expansion = engine.expand(&set.object, relation, NOW);
    leaves(expansion.expect("the schema has it"), side)
}

fn leaves(set: Expansion, side: Side) -> Vec<Subject> {
    match set {
        Expansion::Union(sets) | Expansion::Intersection(sets) => {
            sets.into_iter().flat_map(|set| leaves(set, side)).collect()
        }
        Expansion::Exclusion(from, what) => {
            [leaves(*from, side), leaves(*what, Side::Any)].concat()
        }
        Expansion::Leaf { subject, .. } => Vec::from_iter((side == Side::Any).then_some(subject)),
    }
}
