//! Expands a permission on one object into the sets of subjects that it is built from.

use nexus_kernel::{Result, Timestamp};

use crate::budget::Budget;
use crate::check::about;
use crate::engine::Engine;
use crate::schema::{Arrow, RuleBody, RuleId, Union};
use crate::store::{Holders, ObjectId};
use crate::tuple::{Object, Subject, Tuple};

/// A set of subjects, expanded by one level. If a leaf is a subject set such as `group:a#member`,
/// expand that leaf in turn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expansion {
    /// The subjects in any of these sets. An empty union contains no subjects.
    Union(Vec<Expansion>),
    /// The subjects in all of these sets. There is at least one set.
    Intersection(Vec<Expansion>),
    /// The subjects in the first set that are not in the second.
    Exclusion(Box<Expansion>, Box<Expansion>),
    /// A single subject, a wildcard or a subject set.
    Leaf {
        /// The subject.
        subject: Subject,
        /// The relationship that leads to the subject, whose condition must hold. `None` if the
        /// schema alone includes the subject.
        through: Option<Box<Tuple>>,
    },
}

impl Engine {
    /// Returns the expression of a permission, filled in with the object's unexpired relationships.
    ///
    /// # Errors
    ///
    /// As [`Engine::check`].
    pub fn expand(&self, object: &Object, permission: &str, now: Timestamp) -> Result<Expansion> {
        let (number, rule) = self.unknown(object, permission)?;
        let mut expander = Expander {
            engine: self,
            object,
            number,
            now,
            budget: self.budget(),
        };
        expander.rule(rule).map_err(about(object, permission))
    }
}

struct Expander<'a> {
    engine: &'a Engine,
    object: &'a Object,
    number: ObjectId,
    now: Timestamp,
    budget: Budget,
}

impl Expander<'_> {
    fn rule(&mut self, rule: RuleId) -> Result<Expansion> {
        self.budget.spend(1)?;
        Ok(match &self.engine.schema().rule(rule).spelled {
            RuleBody::Union(union) => Expansion::Union(self.union(union)?),
            RuleBody::Intersection(rules) => {
                let parts = rules.iter().map(|rule| self.part(*rule));
                Expansion::Intersection(parts.collect::<Result<_>>()?)
            }
            RuleBody::Exclusion(from, what) => {
                Expansion::Exclusion(Box::new(self.part(*from)?), Box::new(self.part(*what)?))
            }
            RuleBody::Each(arrow) => match self.arrow(arrow)? {
                none if none.is_empty() => Expansion::Union(none),
                parts => Expansion::Intersection(parts),
            },
        })
    }

    fn union(&mut self, union: &Union) -> Result<Vec<Expansion>> {
        let (store, number) = (self.engine.store(), self.number);
        let edges = |relation: &RuleId| store.edges(number, *relation);
        let mut parts = Vec::from_iter(union.itself.then(|| self.own(Holders::ITSELF)));
        for edge in union.direct.iter().flat_map(edges) {
            self.budget.spend(1)?;
            if store.counts(edge, self.now) {
                let tuple = self.engine.tuple(self.number, edge);
                parts.push(leaf(tuple.subject.clone(), Some(tuple)));
            }
        }
        for arrow in &union.arrows {
            parts.extend(self.arrow(arrow)?);
        }
        for other in &union.others {
            parts.push(self.part(*other)?);
        }
        Ok(parts)
    }

    fn arrow(&mut self, arrow: &Arrow) -> Result<Vec<Expansion>> {
        let (engine, graph) = (self.engine, self.engine.graph());
        let mut parts = Vec::new();
        for part in graph.follow(self.number, arrow) {
            self.budget.spend(1)?;
            if !graph.counts(&part, self.now) {
                continue;
            }
            let through = part.edge.map(|edge| engine.tuple(self.number, edge));
            parts.push(match part.unknown {
                Some((object, rule)) => leaf(
                    engine.subject(engine.object(object), Holders::of(rule)),
                    through,
                ),
                None => Expansion::Union(Vec::new()),
            });
        }
        Ok(parts)
    }

    /// Expands an operand. Named rules stay leaves, so the tree is no deeper than the expression.
    fn part(&mut self, rule: RuleId) -> Result<Expansion> {
        if self.engine.schema().rule(rule).name.is_empty() {
            self.rule(rule)
        } else {
            Ok(self.own(Holders::of(rule)))
        }
    }

    fn own(&self, holders: Holders) -> Expansion {
        leaf(self.engine.subject(self.object.clone(), holders), None)
    }
}

fn leaf(subject: Subject, through: Option<Tuple>) -> Expansion {
    let through = through.map(Box::new);
    Expansion::Leaf { subject, through }
}
