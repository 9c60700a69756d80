//! Permission checks: the request and result types, and the [`Asker`] that evaluates many checks
//! for one subject.

use std::collections::BTreeSet;

use nexus_kernel::{Error, Result, Timestamp};

use crate::caveat::Verdict;
use crate::engine::Engine;
use crate::graph::{Unknown, Walk};
use crate::solver::{CheckContext, Solver, Value};
use crate::store::{Holders, ObjectId};
use crate::tuple::{EVERYONE, Facts, Object, Subject};

/// A permission check: does a subject have a relation or permission on an object, at a given time
/// and with given facts?
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The object to be accessed.
    pub object: Object,
    /// A relation or permission of the object's type.
    pub permission: String,
    /// The subject that wants access.
    pub subject: Subject,
    /// The time of the check. Relationships that have expired by then are ignored.
    pub now: Timestamp,
    /// Values for caveat parameters. Facts stored with a relationship take precedence.
    pub facts: Facts,
}

impl Question {
    /// Creates a check without facts.
    #[must_use]
    pub fn new(
        object: Object,
        permission: impl Into<String>,
        subject: Subject,
        now: Timestamp,
    ) -> Self {
        Self {
            object,
            permission: permission.into(),
            subject,
            now,
            facts: Facts::new(),
        }
    }
}

/// The result of a permission check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The subject has the permission.
    Yes,
    /// The subject does not have the permission.
    No,
    /// The result depends on facts that were not supplied. Code that enforces access treats this as
    /// a denial.
    Conditional {
        /// The names of the missing facts, sorted.
        missing: Vec<String>,
    },
}

impl Engine {
    /// Evaluates a permission check.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the schema does not define a name, or if the subject is a wildcard
    /// (`user:*`). `LimitExceeded` if the check takes more steps than [`Engine::set_budget`]
    /// allows.
    pub fn check(&self, question: &Question) -> Result<Decision> {
        let Question {
            object,
            permission,
            subject,
            now,
            facts,
        } = question;
        self.asker(subject, *now, facts)?.check(object, permission)
    }

    /// Evaluates many checks, in order. Consecutive checks with the same subject, time and facts
    /// share work.
    pub fn check_all(&self, questions: &[Question]) -> Vec<Result<Decision>> {
        let same = |one: &Question, other: &Question| {
            (&one.subject, one.now, &one.facts) == (&other.subject, other.now, &other.facts)
        };
        let answers = questions.chunk_by(same).flat_map(|questions| {
            let first = &questions[0];
            let mut asker = self.asker(&first.subject, first.now, &first.facts).ok();
            questions.iter().map(move |question| match &mut asker {
                Some(asker) => asker.check(&question.object, &question.permission),
                None => self.check(question),
            })
        });
        answers.collect()
    }

    /// Returns an [`Asker`], which evaluates many checks for one subject.
    ///
    /// # Errors
    ///
    /// As [`Engine::check`].
    pub fn asker<'a>(
        &'a self,
        subject: &'a Subject,
        now: Timestamp,
        facts: &'a Facts,
    ) -> Result<Asker<'a>> {
        let (kind, holders) = self.schema().subject(subject)?;
        if subject.object.id == EVERYONE {
            let message = "a check needs one specific subject, not a wildcard; name one, or list all \
                 subjects";
            return Err(Error::invalid(message).with("subject", subject));
        }
        let store = self.store();
        let asked = CheckContext {
            subject: store
                .find(kind, &subject.object.id)
                .unwrap_or(ObjectId::UNKNOWN),
            holders,
            everyone: store
                .find(kind, EVERYONE)
                .filter(|_| holders == Holders::ITSELF),
            now,
            facts,
        };
        let solver = Solver::new(self.graph(), asked, self.budget());
        Ok(Asker {
            engine: self,
            subject,
            solver,
        })
    }
}

/// Evaluates checks for one subject, time and set of facts, and caches intermediate results. It
/// borrows the engine, so no change can happen between its checks.
pub struct Asker<'a> {
    pub(crate) engine: &'a Engine,
    pub(crate) subject: &'a Subject,
    pub(crate) solver: Solver<'a>,
}

impl Asker<'_> {
    /// Checks whether the subject has the relation or permission on `object`.
    ///
    /// # Errors
    ///
    /// As [`Engine::check`].
    pub fn check(&mut self, object: &Object, permission: &str) -> Result<Decision> {
        let unknown = self.begin(object, permission)?;
        decide(&mut self.solver, unknown).map_err(about(object, permission))
    }

    /// Resolves the names in a check, and resets the step budget.
    pub(crate) fn begin(&mut self, object: &Object, permission: &str) -> Result<Unknown> {
        self.solver.budget = self.engine.budget();
        let (number, rule) = self.engine.unknown(object, permission)?;
        let is_subject = *object == self.subject.object;
        Ok((
            if is_subject {
                self.solver.asked.subject
            } else {
                number
            },
            rule,
        ))
    }
}

/// Returns a function that adds the object and the permission to an error.
pub(crate) fn about(object: &Object, permission: &str) -> impl Fn(Error) -> Error {
    move |error| error.with("object", object).with("permission", permission)
}

pub(crate) fn decide(solver: &mut Solver<'_>, unknown: Unknown) -> Result<Decision> {
    Ok(match solver.solve(unknown)? {
        Value::Yes => Decision::Yes,
        Value::No => Decision::No,
        Value::Maybe => Decision::Conditional {
            missing: missing_facts(solver, unknown)?,
        },
    })
}

/// Returns the missing facts that leave `start` undecided. Facts on paths that cannot affect the
/// result are omitted.
fn missing_facts(solver: &mut Solver<'_>, start: Unknown) -> Result<Vec<String>> {
    let mut missing = BTreeSet::new();
    let mut walk = Walk::over([start]);
    while let Some(unknown) = walk.next() {
        let mut edges: Vec<_> = solver.naming(unknown).collect();
        for part in solver.graph.parts(unknown, &mut solver.budget)? {
            if solver.value_of(&part)? != Value::Maybe {
                continue;
            }
            edges.extend(part.edge);
            if solver.value_behind(&part)? == Value::Maybe {
                walk.extend(part.unknown);
            }
        }
        for edge in edges {
            if let Verdict::Depends(facts) = solver.verdict(edge) {
                missing.extend(facts);
            }
        }
    }
    Ok(missing.into_iter().collect())
}
