//! Explains the result of a permission check, using the state of the solver that computed it.

use std::fmt;

use hashbrown::HashSet;
use nexus_kernel::Result;

use crate::caveat::Verdict;
use crate::check::{Decision, Question, about, decide};
use crate::engine::Engine;
use crate::graph::{Part, Unknown, Walk};
use crate::schema::{Allowed, RuleBody, SubjectForm};
use crate::solver::{Solver, Value};
use crate::store::{Edge, ObjectId};
use crate::tuple::{Object, Tuple};

/// The result of a check, with its reasons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The result of the check.
    pub decision: Decision,
    /// If access is allowed: relationships that suffice on their own to allow it, ordered from the
    /// object towards the subject.
    pub proof: Vec<Tuple>,
    /// For any other result: the obstacles that prevent access.
    pub obstacles: Vec<Obstacle>,
}

/// A reason why one path to a permission does not grant it. A path may have several obstacles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// A relationship is missing: either one to the subject, or any that an arrow could follow.
    Missing {
        /// The object on which the relationship would have to be written.
        object: Object,
        /// The relation that it would have.
        relation: String,
    },
    /// This relationship has expired.
    Expired(Tuple),
    /// The caveat of this relationship does not hold.
    Unmet(Tuple),
    /// The caveat of this relationship needs facts that were not supplied.
    Undecided(Tuple),
    /// The subject is excluded, and these relationships prove it.
    Excluded(Vec<Tuple>),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing { object, relation } => write!(f, "missing: {object}#{relation}"),
            Self::Expired(tuple) => write!(f, "expired: {tuple}"),
            Self::Unmet(tuple) => write!(f, "its caveat does not hold: {tuple}"),
            Self::Undecided(tuple) => write!(f, "its caveat lacks facts: {tuple}"),
            Self::Excluded(proof) if proof.is_empty() => f.write_str("excluded by the schema"),
            Self::Excluded(proof) => {
                f.write_str("excluded by:")?;
                proof.iter().try_for_each(|tuple| write!(f, " {tuple}"))
            }
        }
    }
}

impl Explanation {
    /// Creates an explanation, removing duplicate obstacles that were found on different paths.
    pub(crate) fn new(decision: Decision, proof: Vec<Tuple>, obstacles: Vec<Obstacle>) -> Self {
        Self {
            decision,
            proof,
            obstacles: each_once(obstacles),
        }
    }
}

fn each_once<T: ToString>(mut all: Vec<T>) -> Vec<T> {
    let mut seen = HashSet::new();
    all.retain(|one| seen.insert(one.to_string()));
    all
}

impl Engine {
    /// Evaluates a permission check and explains the result.
    ///
    /// # Errors
    ///
    /// As [`Engine::check`].
    pub fn explain(&self, question: &Question) -> Result<Explanation> {
        let Question {
            object, permission, ..
        } = question;
        let mut asker = self.asker(&question.subject, question.now, &question.facts)?;
        let start = asker.begin(object, permission)?;
        let mut explainer = Explainer {
            engine: self,
            question,
            solver: asker.solver,
        };
        explainer.explain(start).map_err(about(object, permission))
    }
}

struct Explainer<'a> {
    engine: &'a Engine,
    question: &'a Question,
    solver: Solver<'a>,
}

impl<'a> Explainer<'a> {
    fn explain(&mut self, start: Unknown) -> Result<Explanation> {
        Ok(match decide(&mut self.solver, start)? {
            Decision::Yes => Explanation::new(Decision::Yes, self.proof(start)?, Vec::new()),
            other => Explanation::new(other, Vec::new(), self.obstacles(start)?),
        })
    }

    /// Returns the tuples that prove `start`. The failure of an excluded set may depend on tuples
    /// too, as in `a - (b - c)`.
    fn proof(&mut self, start: Unknown) -> Result<Vec<Tuple>> {
        let mut proof = Vec::new();
        let mut walk = Walk::over([start]);
        while let Some(unknown) = walk.next() {
            for part in self.grounds(unknown)? {
                proof.extend(part.edge.map(|edge| self.engine.tuple(unknown.0, edge)));
                if self.solver.holds(part.edge) != Value::No {
                    walk.extend(part.unknown);
                }
            }
        }
        Ok(each_once(proof))
    }

    /// Returns the parts that determine the value of an unknown that is `Yes` or `No`.
    fn grounds(&mut self, unknown: Unknown) -> Result<Vec<Part<'a>>> {
        let solver = &mut self.solver;
        if solver.is_subject(unknown) {
            return Ok(Vec::new());
        }
        let mut naming = solver.naming(unknown);
        if let Some(edge) = naming.find(|edge| solver.holds(Some(edge)) == Value::Yes) {
            return Ok(vec![Part::behind(edge, None)]);
        }
        let mut parts = solver.graph.parts(unknown, &mut solver.budget)?;
        parts.retain(|part| solver.graph.counts(part, solver.asked.now));
        let is_union = solver.graph.union(unknown).is_some();
        match solver.solve(unknown)? {
            Value::Yes if is_union => {
                // The part that was proven first cannot depend on this union, so the proof has no
                // cycle.
                parts.retain(|part| solver.holds(part.edge) == Value::Yes);
                let proven = |part: Part<'a>| Some((solver.proven_at(part.unknown?)?, part));
                let first = parts
                    .into_iter()
                    .filter_map(proven)
                    .min_by_key(|(at, _)| *at);
                Ok(Vec::from_iter(first.map(|(_, part)| part)))
            }
            Value::Yes => Ok(parts),
            _ if is_union => {
                // The union also fails without its own tuples, so the proof omits them.
                parts.retain(|part| solver.holds(part.edge) != Value::No);
                let bare = |part| Part { edge: None, ..part };
                Ok(parts.into_iter().map(bare).collect())
            }
            _ => {
                for part in parts {
                    if solver.value_of(&part)? == Value::No {
                        return Ok(vec![part]);
                    }
                }
                Ok(Vec::new())
            }
        }
    }

    fn obstacles(&mut self, start: Unknown) -> Result<Vec<Obstacle>> {
        let (graph, now) = (self.solver.graph, self.question.now);
        let mut found = Vec::new();
        // Inside an excluded set, only undecided caveats are obstacles.
        let mut walk = Walk::over([(start, false)]);
        while let Some((unknown, is_excluded)) = walk.next() {
            let mut edges: Vec<_> = self.solver.naming(unknown).collect();
            let is_union = graph.union(unknown).is_some();
            for part in graph.parts(unknown, &mut self.solver.budget)? {
                let Some(next) = part.unknown else { continue };
                if !is_union && !graph.counts(&part, now) {
                    continue;
                }
                let value = self.solver.solve(next)?;
                edges.extend(part.edge.filter(|_| value != Value::No || !is_union));
                let against = is_excluded || part.excluded;
                match value {
                    _ if self.solver.holds(part.edge) == Value::No => {}
                    Value::Yes if part.excluded => {
                        found.push(Obstacle::Excluded(self.proof(next)?));
                    }
                    Value::Maybe => walk.extend([(next, against)]),
                    Value::No if !against => walk.extend([(next, false)]),
                    Value::Yes | Value::No => {}
                }
            }
            let flaws = edges.iter().filter_map(|edge| self.flaw(unknown.0, edge));
            if is_excluded {
                found.extend(flaws.filter(|flaw| matches!(flaw, Obstacle::Undecided(_))));
            } else {
                found.extend(flaws.chain(self.missing(unknown)));
            }
        }
        Ok(found)
    }

    /// Returns the reason why a tuple does not apply, or `None` if it applies.
    fn flaw(&self, object: ObjectId, edge: &Edge) -> Option<Obstacle> {
        let obstacle = match self.solver.verdict(edge) {
            Verdict::Holds => return None,
            Verdict::Depends(_) => Obstacle::Undecided,
            Verdict::Fails if self.engine.store().counts(edge, self.question.now) => {
                Obstacle::Unmet
            }
            Verdict::Fails => Obstacle::Expired,
        };
        Some(obstacle(self.engine.tuple(object, edge)))
    }

    /// Returns the relations of an unknown that could name the subject but do not, and those that
    /// give an arrow nothing to follow.
    fn missing(&self, unknown: Unknown) -> impl Iterator<Item = Obstacle> {
        let (schema, store) = (self.engine.schema(), self.engine.store());
        let could_lead = |allowed: &Allowed| {
            matches!(allowed.who, SubjectForm::HoldersOf(_))
                || schema.kind_name(allowed.kind) == self.question.subject.object.kind
        };
        let mut relations = self.solver.graph.relations(unknown).to_vec();
        relations.retain(|relation| {
            let mut naming = self.solver.naming(unknown);
            naming.all(|edge| edge.relation != *relation)
                && schema.rule(*relation).allowed.iter().any(could_lead)
        });
        let arrows = match &schema.rule(unknown.1).how {
            RuleBody::Union(union) => &union.arrows[..],
            RuleBody::Each(arrow) => std::slice::from_ref(arrow),
            RuleBody::Intersection(_) | RuleBody::Exclusion(..) => &[],
        };
        for arrow in arrows {
            let mut edges = store.edges(unknown.0, arrow.over);
            if !edges.any(|edge| store.counts(edge, self.question.now)) {
                relations.push(arrow.over);
            }
        }
        relations
            .into_iter()
            .map(move |relation| Obstacle::Missing {
                object: match unknown.0 {
                    ObjectId::UNKNOWN | ObjectId::UNKNOWN_TOO => self.question.object.clone(),
                    object => self.engine.object(object),
                },
                relation: schema.rule(relation).name.clone(),
            })
    }
}
