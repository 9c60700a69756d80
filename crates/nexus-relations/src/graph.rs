//! Rules and relationships as one graph: what "has this rule to this object" is made of, whoever asks. Checks, lists and
//! explanations all walk it, so they can't differ on what a schema means.

use std::collections::VecDeque;
use std::hash::Hash;

use hashbrown::HashSet;
use nexus_kernel::{Result, Timestamp};

use crate::budget::Budget;
use crate::schema::{Arrow, How, RuleId, Schema, Union};
use crate::store::{Edge, Holders, ObjectId, Store};

/// Whether a subject has this rule to this object.
pub(crate) type Unknown = (ObjectId, RuleId);

/// One of those that an unknown is made of. A union needs one of its parts; any other rule needs all, and one at least.
#[derive(Clone, Copy)]
pub(crate) struct Part<'a> {
    /// None where an arrow leads to a type that lacks its target.
    pub(crate) unknown: Option<Unknown>,
    /// The tuple that leads there; none for another rule of the same object.
    pub(crate) edge: Option<&'a Edge>,
    /// It counts against the whole.
    pub(crate) excluded: bool,
}

impl<'a> Part<'a> {
    fn beside(unknown: Unknown, excluded: bool) -> Self {
        Self {
            unknown: Some(unknown),
            edge: None,
            excluded,
        }
    }

    pub(crate) fn behind(edge: &'a Edge, rule: Option<RuleId>) -> Self {
        Self {
            unknown: rule.map(|rule| (edge.subject, rule)),
            edge: Some(edge),
            excluded: false,
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Graph<'a> {
    pub(crate) schema: &'a Schema,
    pub(crate) store: &'a Store,
}

impl<'a> Graph<'a> {
    pub(crate) fn union(self, (_, rule): Unknown) -> Option<&'a Union> {
        match &self.schema.rule(rule).how {
            How::Union(union) => Some(union),
            _ => None,
        }
    }

    /// The relations whose subjects have the rule.
    pub(crate) fn relations(self, unknown: Unknown) -> &'a [RuleId] {
        self.union(unknown).map_or(&[], |union| &union.direct)
    }

    /// The tuples of those relations, expired ones too.
    pub(crate) fn written(self, unknown: Unknown) -> impl Iterator<Item = &'a Edge> {
        let relations = self.relations(unknown).iter();
        relations.flat_map(move |relation| self.store.edges(unknown.0, *relation))
    }

    /// Whether these holders of the object itself have the rule, by the schema alone.
    pub(crate) fn includes(self, unknown: Unknown, holders: Holders) -> bool {
        match (self.union(unknown), holders.rule()) {
            (Some(union), Some(rule)) => union.includes.contains(&rule),
            (Some(union), None) => union.itself,
            (None, rule) => rule == Some(unknown.1),
        }
    }

    /// Whether the way to a part has not expired.
    pub(crate) fn counts(self, part: &Part<'_>, now: Timestamp) -> bool {
        part.edge.is_none_or(|edge| self.store.counts(edge, now))
    }

    /// The parts of an unknown, expired ones too.
    pub(crate) fn parts(self, unknown: Unknown, budget: &mut Budget) -> Result<Vec<Part<'a>>> {
        let mut parts = Vec::new();
        self.for_parts(unknown, |part| parts.push(part));
        budget.spend(1 + parts.len())?;
        Ok(parts)
    }

    pub(crate) fn for_parts(self, (object, rule): Unknown, mut visit: impl FnMut(Part<'a>)) {
        let beside = |rule: &RuleId| Part::beside((object, *rule), false);
        match &self.schema.rule(rule).how {
            How::Union(union) => {
                for relation in &union.direct {
                    for edge in self.store.edges_to_holders(object, *relation) {
                        visit(Part::behind(edge, edge.holders.rule()));
                    }
                }
                union.others.iter().map(beside).for_each(&mut visit);
                for arrow in &union.arrows {
                    self.follow(object, arrow).for_each(&mut visit);
                }
            }
            How::Intersection(rules) => rules.iter().map(beside).for_each(visit),
            How::Exclusion(from, what) => {
                visit(beside(from));
                visit(Part::beside((object, *what), true));
            }
            How::Each(arrow) => self.follow(object, arrow).for_each(visit),
        }
    }

    pub(crate) fn follow(
        self,
        object: ObjectId,
        arrow: &'a Arrow,
    ) -> impl Iterator<Item = Part<'a>> {
        let edges = self.store.edges(object, arrow.over);
        edges.map(|edge| Part::behind(edge, arrow.target(self.store.kind(edge.subject))))
    }
}

/// Gives what it is extended with, breadth first and each once.
pub(crate) struct Walk<T> {
    seen: HashSet<T>,
    ahead: VecDeque<T>,
}

impl<T: Copy + Eq + Hash> Walk<T> {
    pub(crate) fn over(starts: impl IntoIterator<Item = T>) -> Self {
        let mut walk = Self {
            seen: HashSet::new(),
            ahead: VecDeque::new(),
        };
        walk.extend(starts);
        walk
    }

    pub(crate) fn extend(&mut self, more: impl IntoIterator<Item = T>) {
        let new = more.into_iter().filter(|one| self.seen.insert(*one));
        self.ahead.extend(new);
    }

    pub(crate) fn next(&mut self) -> Option<T> {
        self.ahead.pop_front()
    }
}
