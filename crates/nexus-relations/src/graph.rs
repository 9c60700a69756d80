//! A view of the rules and relationships as one dependency graph, independent of the subject.
//! Checks, lists and explanations all walk this graph, so they cannot disagree about what a schema
//! means.

use std::collections::VecDeque;
use std::hash::Hash;

use hashbrown::HashSet;
use nexus_kernel::{Result, Timestamp};

use crate::budget::Budget;
use crate::schema::{Arrow, RuleBody, RuleId, Schema, Union};
use crate::store::{Edge, Holders, ObjectId, Store};

/// A node of the graph, which stands for "the subject has this rule on this object".
pub(crate) type Unknown = (ObjectId, RuleId);

/// An operand of an unknown. A union needs one of its parts to hold. Any other rule needs all of
/// them, and must have at least one.
#[derive(Clone, Copy)]
pub(crate) struct Part<'a> {
    /// `None` if an arrow leads to a type that lacks the arrow's target.
    pub(crate) unknown: Option<Unknown>,
    /// The tuple that leads to this part, or `None` for another rule of the same object.
    pub(crate) edge: Option<&'a Edge>,
    /// Whether this part is the right side of an exclusion.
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
            RuleBody::Union(union) => Some(union),
            _ => None,
        }
    }

    /// Returns the relations whose subjects directly have the rule.
    pub(crate) fn relations(self, unknown: Unknown) -> &'a [RuleId] {
        self.union(unknown).map_or(&[], |union| &union.direct)
    }

    /// Returns the tuples of those direct relations, including expired ones.
    pub(crate) fn written(self, unknown: Unknown) -> impl Iterator<Item = &'a Edge> {
        let relations = self.relations(unknown).iter();
        relations.flat_map(move |relation| self.store.edges(unknown.0, *relation))
    }

    /// Returns whether the schema alone gives the rule to this subject set of the same object.
    pub(crate) fn includes(self, unknown: Unknown, holders: Holders) -> bool {
        match (self.union(unknown), holders.rule()) {
            (Some(union), Some(rule)) => union.includes.contains(&rule),
            (Some(union), None) => union.itself,
            (None, rule) => rule == Some(unknown.1),
        }
    }

    /// Returns whether the tuple that leads to a part, if any, is unexpired.
    pub(crate) fn counts(self, part: &Part<'_>, now: Timestamp) -> bool {
        part.edge.is_none_or(|edge| self.store.counts(edge, now))
    }

    /// Returns the parts of an unknown, including expired ones.
    pub(crate) fn parts(self, unknown: Unknown, budget: &mut Budget) -> Result<Vec<Part<'a>>> {
        let mut parts = Vec::new();
        self.for_parts(unknown, |part| parts.push(part));
        budget.spend(1 + parts.len())?;
        Ok(parts)
    }

    pub(crate) fn for_parts(self, (object, rule): Unknown, mut visit: impl FnMut(Part<'a>)) {
        let beside = |rule: &RuleId| Part::beside((object, *rule), false);
        match &self.schema.rule(rule).how {
            RuleBody::Union(union) => {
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
            RuleBody::Intersection(rules) => rules.iter().map(beside).for_each(visit),
            RuleBody::Exclusion(from, what) => {
                visit(beside(from));
                visit(Part::beside((object, *what), true));
            }
            RuleBody::Each(arrow) => self.follow(object, arrow).for_each(visit),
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

/// A queue for breadth-first search, which yields each item only once.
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
