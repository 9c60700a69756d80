//! Questions and their answers.

use std::collections::BTreeSet;

use nexus_kernel::{Error, Result, Timestamp};

use crate::caveat::Verdict;
use crate::engine::Engine;
use crate::graph::{Unknown, Walk};
use crate::solver::{Asked, Solver, Value};
use crate::store::{Holders, ObjectId};
use crate::tuple::{EVERYONE, Facts, Object, Subject};

/// Whether a subject has a relation or permission to an object, at a moment and with what is known then.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// What is to be used.
    pub object: Object,
    /// A relation or permission of its type.
    pub permission: String,
    /// Who wants to.
    pub subject: Subject,
    /// When: relationships that have expired by then do not count.
    pub now: Timestamp,
    /// What caveats may ask for. What a relationship was written with goes before it.
    pub facts: Facts,
}

impl Question {
    /// A question without facts.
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

/// The answer to a question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The subject has it.
    Yes,
    /// The subject does not have it.
    No,
    /// It depends on facts that did not come with the question. Whoever enforces takes this for a no.
    Conditional {
        /// Their names, sorted.
        missing: Vec<String>,
    },
}

impl Engine {
    /// Answers a question.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the schema does not know a name, or if the question is about everyone (`user:*`): ask about
    /// one. `LimitExceeded` if the answer takes more steps than [`Engine::set_budget`] allows.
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

    /// Answers many questions, in order. Neighbours with the same subject, moment and facts share work.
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

    /// Prepares for many questions about one subject.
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
            let message = "a question is about one subject; ask about one, or list all subjects";
            return Err(Error::invalid(message).with("subject", subject));
        }
        let store = self.store();
        let asked = Asked {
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

/// Asks for one subject, at one moment and with the same facts, and remembers what it found out. It borrows the engine:
/// no change can come between its answers.
pub struct Asker<'a> {
    pub(crate) engine: &'a Engine,
    pub(crate) subject: &'a Subject,
    pub(crate) solver: Solver<'a>,
}

impl Asker<'_> {
    /// Whether the subject has that relation or permission to `object`.
    ///
    /// # Errors
    ///
    /// As [`Engine::check`].
    pub fn check(&mut self, object: &Object, permission: &str) -> Result<Decision> {
        let unknown = self.begin(object, permission)?;
        decide(&mut self.solver, unknown).map_err(about(object, permission))
    }

    /// Looks up the names of a question, and gives it a budget of its own.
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

/// Adds to an error what was asked.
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

/// The facts that leave an unknown undecided; not those on ways that lead nowhere.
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
