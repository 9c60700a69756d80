//! Lists the objects that a subject can access, and the subjects that can access an object. A graph
//! walk finds the candidates, and a permission check filters them.

use hashbrown::{HashMap, HashSet};
use nexus_kernel::{Error, Result, Timestamp};

use crate::budget::Budget;
use crate::check::{Asker, Decision, about, decide};
use crate::engine::Engine;
use crate::graph::{Graph, Unknown, Walk};
use crate::page::{Page, Paging};
use crate::schema::{RuleBody, RuleId, Schema};
use crate::solver::{CheckContext, Solver};
use crate::store::{Edge, ObjectId};
use crate::tuple::{EVERYONE, Facts, Object, Subject};

/// A query for the subjects of one type that have a permission on an object.
#[derive(Clone, Copy, Debug)]
pub struct SubjectsQuestion<'a> {
    /// The object to be accessed.
    pub object: &'a Object,
    /// A relation or permission of the object's type.
    pub permission: &'a str,
    /// The type of the subjects, `user`, or a type and a relation, `group#member`.
    pub subjects: &'a str,
    /// The time of the query.
    pub now: Timestamp,
    /// Values for caveat parameters.
    pub facts: &'a Facts,
}

/// A page of subjects, sorted by id. `items` and `except` count towards its limit together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subjects {
    /// The subjects that have the permission, or may have it depending on facts.
    pub items: Vec<(Subject, Decision)>,
    /// The result for every subject that no page lists. It is `No` unless a wildcard applies.
    pub everyone: Decision,
    /// The subjects that lack the permission despite the wildcard.
    pub except: Vec<Subject>,
    /// The cursor for the next page; see [`Page::next`].
    pub next: Option<String>,
}

impl Asker<'_> {
    /// Lists the objects of a type for which a check returns `Yes` or `Conditional`, sorted by id,
    /// each with its result.
    ///
    /// # Errors
    ///
    /// As [`Engine::check`], with one budget for the page, and `InvalidArgument` for a limit of 0.
    pub fn list_objects(
        &mut self,
        kind: &str,
        permission: &str,
        paging: Paging<'_>,
    ) -> Result<Page<(Object, Decision)>> {
        let (wanted, rule) = self.engine.permission(kind, permission)?;
        let (store, own) = (self.engine.store(), &self.subject.object);
        let about = |error: Error| error.with("type", kind).with("permission", permission);
        self.solver.budget = self.engine.budget();
        let reached = reached_objects(&mut self.solver, rule).map_err(about)?;
        let candidates = reached.into_iter().filter_map(|object| match object {
            ObjectId::UNKNOWN => (own.kind == kind).then_some((own.id.as_str(), object)),
            _ => (store.kind(object) == wanted).then(|| (store.name(object), object)),
        });
        paging.select(candidates, |id, object| {
            let decision = decide(&mut self.solver, (object, rule)).map_err(about)?;
            Ok((decision != Decision::No).then(|| (Object::new(kind, id), decision)))
        })
    }
}

/// Returns the objects that are connected to the subject by relationships that can grant `rule`.
fn reached_objects(solver: &mut Solver<'_>, rule: RuleId) -> Result<Vec<ObjectId>> {
    let (Graph { schema, store }, asked) = (solver.graph, solver.asked);
    let relations = giving_relations(schema, rule);
    let mut reached = Vec::new();
    let mut walk = Walk::over(asked.everyone.into_iter().chain([asked.subject]));
    while let Some(subject) = walk.next() {
        reached.push(subject);
        for (object, edge) in store.edges_into(subject, None) {
            solver.budget.spend(1)?;
            if relations.contains(&edge.relation) && store.counts(edge, asked.now) {
                walk.extend([object]);
            }
        }
    }
    Ok(reached)
}

/// Returns the relations that can grant `rule`. Every subject that has `rule` has an unbroken path
/// of tuples in these relations.
fn giving_relations(schema: &Schema, rule: RuleId) -> HashSet<RuleId> {
    let mut relations = HashSet::new();
    let mut walk = Walk::over([rule]);
    while let Some(rule) = walk.next() {
        let mut parts = schema.parts(rule);
        match &schema.rule(rule).how {
            RuleBody::Union(union) => {
                relations.extend(&union.direct);
                relations.extend(union.arrows.iter().map(|arrow| arrow.over));
            }
            RuleBody::Each(arrow) => relations.extend([arrow.over]),
            // No subject has an intersection or exclusion without having its first operand.
            RuleBody::Intersection(_) | RuleBody::Exclusion(..) => parts.truncate(1),
        }
        walk.extend(parts);
    }
    relations
}

impl Engine {
    /// Lists the subjects for which a check returns `Yes` or `Conditional`.
    ///
    /// # Errors
    ///
    /// As [`Engine::check`], with one budget for the page, and `InvalidArgument` for a limit of 0.
    pub fn list_subjects(
        &self,
        question: &SubjectsQuestion<'_>,
        paging: Paging<'_>,
    ) -> Result<Subjects> {
        let SubjectsQuestion {
            object,
            permission,
            subjects,
            now,
            facts,
        } = *question;
        let (kind, relation) = match subjects.split_once('#') {
            Some((kind, relation)) => (kind, Some(relation)),
            None => (subjects, None),
        };
        let (wanted, holders) = self.schema().subjects(kind, relation)?;
        let (store, start) = (self.store(), self.unknown(object, permission)?);
        let about = about(object, permission);
        let everyone = store.find(wanted, EVERYONE).filter(|_| relation.is_none());
        let unnamed = CheckContext {
            subject: ObjectId::UNKNOWN,
            holders,
            everyone,
            now,
            facts,
        };
        let mut solver = Solver::new(self.graph(), unnamed, self.budget());
        let everyone = decide(&mut solver, start).map_err(&about)?;
        let reached =
            reached_subjects(self.graph(), start, unnamed, &mut solver.budget).map_err(&about)?;
        let candidates = reached.into_iter().filter_map(|found| match found.0 {
            ObjectId::UNKNOWN_TOO => (object.kind == kind).then_some((object.id.as_str(), found)),
            subject => (store.kind(subject) == wanted).then(|| (store.name(subject), found)),
        });
        let Page { mut items, next } = paging.select(candidates, |id, (subject, is_sure)| {
            let decision = if is_sure {
                Decision::Yes
            } else {
                solver.switch_subject(subject);
                decide(&mut solver, start).map_err(&about)?
            };
            let is_listed = decision != Decision::No || everyone != Decision::No;
            Ok(is_listed.then(|| (self.subject(Object::new(kind, id), holders), decision)))
        })?;
        let except = items.extract_if(.., |(_, decision)| *decision == Decision::No);
        let except = except.map(|(subject, _)| subject).collect();
        Ok(Subjects {
            items,
            everyone,
            except,
            next,
        })
    }
}

/// Returns the subjects whose result may differ from that of a subject with no relationships. The
/// flag is set for those reached only through unions and without a caveat, which need no check.
fn reached_subjects(
    graph: Graph<'_>,
    start: Unknown,
    asked: CheckContext<'_>,
    budget: &mut Budget,
) -> Result<HashMap<ObjectId, bool>> {
    let is_plain = |edge: &Edge| graph.store.condition(edge).is_none();
    let mut reached = HashMap::new();
    let mut walk = Walk::over([(start, true)]);
    while let Some((unknown, is_sure)) = walk.next() {
        if graph.includes(unknown, asked.holders) {
            *reached.entry(unknown.0).or_default() |= is_sure;
        }
        for edge in graph.written(unknown) {
            budget.spend(1)?;
            let is_named = edge.holders == asked.holders && Some(edge.subject) != asked.everyone;
            if is_named && graph.store.counts(edge, asked.now) {
                *reached.entry(edge.subject).or_default() |= is_sure && is_plain(edge);
            }
        }
        let is_sure = is_sure && graph.union(unknown).is_some();
        for part in graph.parts(unknown, budget)? {
            if graph.counts(&part, asked.now) {
                let is_sure = is_sure && part.edge.is_none_or(is_plain);
                walk.extend(part.unknown.map(|unknown| (unknown, is_sure)));
            }
        }
    }
    Ok(reached)
}
