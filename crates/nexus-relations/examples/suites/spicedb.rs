//! Runs one file of SpiceDB's test suite: a schema, relationships and checks. Each check is also
//! verified against `list_objects`, `list_subjects` and `explain`.

use nexus_kernel::{Error, Result, Revision};
use nexus_relations::{Decision, Engine, Paging, Question, SubjectsQuestion, Tuple};
use serde_json::Value;

use crate::{NOW, Outcome, items, text};

pub(crate) fn run(file: &Value) -> Result<Vec<Outcome>> {
    let mut engine = Engine::new(text(&file["schema"]).parse()?);
    for line in text(&file["relationships"]).lines().map(str::trim) {
        if !line.is_empty() && !line.starts_with("//") {
            engine.load(&line.parse()?, Revision::ZERO)?;
        }
    }
    let mut outcomes = Vec::new();
    for expected in ["assertTrue", "assertFalse", "assertCaveated"] {
        for assertion in items(&file["assertions"][expected]).iter().map(text) {
            outcomes.push(match answers(&engine, &question(assertion)?) {
                Ok(found) if found.iter().all(|one| heading(one) == expected) => Outcome::Same,
                found => Outcome::Wrong(format!("{expected} {assertion}: {found:?}")),
            });
        }
    }
    Ok(outcomes)
}

fn heading(decision: &Decision) -> &'static str {
    match decision {
        Decision::Yes => "assertTrue",
        Decision::No => "assertFalse",
        Decision::Conditional { .. } => "assertCaveated",
    }
}

fn question(assertion: &str) -> Result<Question> {
    let (tuple, facts) = assertion.split_once(" with ").unwrap_or((assertion, "{}"));
    let tuple: Tuple = tuple.parse()?;
    let mut question = Question::new(tuple.object, tuple.relation, tuple.subject, NOW);
    question.facts = serde_json::from_str(facts)
        .map_err(|_| Error::invalid("facts must be a JSON object").with("found", facts))?;
    Ok(question)
}

fn answers(engine: &Engine, question: &Question) -> Result<[Decision; 4]> {
    let Question {
        object,
        permission,
        subject,
        facts,
        ..
    } = question;
    let objects =
        engine
            .asker(subject, NOW, facts)?
            .list_objects(&object.kind, permission, Paging::ALL)?;
    let subjects = &match &subject.relation {
        Some(relation) => format!("{}#{relation}", subject.object.kind),
        None => subject.object.kind.clone(),
    };
    let who = SubjectsQuestion {
        object,
        permission,
        subjects,
        now: NOW,
        facts,
    };
    let who = engine.list_subjects(&who, Paging::ALL)?;
    let unnamed = if who.except.contains(subject) {
        Decision::No
    } else {
        who.everyone
    };
    Ok([
        engine.check(question)?,
        engine.explain(question)?.decision,
        listed(objects.items, object).unwrap_or(Decision::No),
        listed(who.items, subject).unwrap_or(unnamed),
    ])
}

fn listed<T: PartialEq>(list: Vec<(T, Decision)>, wanted: &T) -> Option<Decision> {
    list.into_iter()
        .find_map(|(one, decision)| (one == *wanted).then_some(decision))
}
