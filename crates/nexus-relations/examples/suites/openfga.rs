//! Runs one file of OpenFGA's test suite. Each test has stages, and each stage has a new model,
//! more tuples, and assertions about checks and lists.

use std::collections::BTreeSet;

use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_relations::{
    Condition, Decision, Engine, Facts, Paging, Question, Schema, Subject, SubjectsQuestion, Tuple,
};
use serde_json::Value;

use crate::{NOW, Outcome, items, text};

/// OpenFGA's error codes.
const INVALID: u64 = 2000;
const TOO_DEEP: u64 = 2002;

/// Tests in which either of two facts allows access, and OpenFGA fails because the other is
/// missing.
const EITHER_FACT: [&str; 2] = [
    "direct_relations_with_condition",
    "relation_through_ttu_with_condition",
];

/// The result of any query, as a list. A check returns one item, the word `true`.
type Answer = Vec<(String, Decision)>;
type Ask = fn(&Engine, &Value) -> Result<Answer>;

const QUESTIONS: [(&str, Ask); 3] = [
    ("checkAssertions", check),
    ("listObjectsAssertions", list_objects),
    ("listUsersAssertions", list_users),
];

pub(crate) fn run(file: &Value) -> Result<Vec<Outcome>> {
    let mut outcomes = Vec::new();
    for test in items(&file["tests"]) {
        let mut stored = Vec::new();
        for stage in items(&test["stages"]) {
            let schema = Schema::parse(text(&stage["model"]));
            let earlier = stored.len();
            for written in items(&stage["tuples"]) {
                stored.push(tuple(written)?);
            }
            for (heading, ask) in QUESTIONS {
                for assertion in items(&stage[heading]) {
                    let outcome = match &schema {
                        Ok(schema) => {
                            let mut engine = engine(schema, stored.split_at(earlier))?;
                            let answer = add_contextual(&mut engine, assertion)
                                .and_then(|()| ask(&engine, assertion));
                            judge(text(&test["name"]), assertion, answer)
                        }
                        Err(error) => judge_refused_model(error),
                    };
                    outcomes.push(match outcome {
                        Outcome::Wrong(found) => {
                            Outcome::Wrong(format!("{} {assertion}: {found}", test["name"]))
                        }
                        outcome => outcome,
                    });
                }
            }
        }
    }
    Ok(outcomes)
}

/// Builds the engine for a stage. OpenFGA ignores earlier stages' tuples that the model no longer
/// allows, whereas Nexus requires them to be deleted.
fn engine(schema: &Schema, (earlier, new): (&[Tuple], &[Tuple])) -> Result<Engine> {
    let mut engine = Engine::new(schema.clone());
    let kept = earlier.iter().filter(|tuple| schema.allows(tuple).is_ok());
    for tuple in kept.chain(new) {
        engine.load(tuple, Revision::ZERO)?;
    }
    Ok(engine)
}

fn add_contextual(engine: &mut Engine, assertion: &Value) -> Result<()> {
    let mut tuples = items(&assertion["contextualTuples"]).iter();
    tuples.try_for_each(|written| engine.load(&tuple(written)?, Revision::ZERO))
}

fn judge_refused_model(error: &Error) -> Outcome {
    if error
        .message()
        .starts_with("the excluded set depends on the permission")
    {
        return Outcome::Dialect("a permission that rests on its own exclusion is refused");
    }
    Outcome::Wrong(error.to_string())
}

fn judge(test: &str, assertion: &Value, answer: Result<Answer>) -> Outcome {
    let code = assertion["errorCode"].as_u64();
    let answer = match answer {
        Ok(answer) => answer,
        Err(error) if code.is_some() && error.kind() == Kind::InvalidArgument => {
            return Outcome::Same;
        }
        Err(error)
            if error
                .message()
                .starts_with("a check needs one specific subject") =>
        {
            return Outcome::Dialect("a question about `user:*` is refused");
        }
        Err(error) => return Outcome::Wrong(error.to_string()),
    };
    let expected: BTreeSet<&str> = match &assertion["expectation"] {
        Value::Bool(true) => ["true"].into(),
        list => items(list).iter().map(text).collect(),
    };
    let allowed = answer.iter().filter(|one| one.1 == Decision::Yes);
    let allowed: BTreeSet<&str> = allowed.map(|one| one.0.as_str()).collect();
    let is_conditional = answer
        .iter()
        .any(|one| matches!(one.1, Decision::Conditional { .. }));
    match code {
        None if allowed == expected && !is_conditional => Outcome::Same,
        Some(INVALID) if is_conditional => {
            Outcome::Dialect("a missing or unfit fact makes the answer conditional")
        }
        Some(INVALID)
            if EITHER_FACT.contains(&test) && facts(assertion).len() == 1 && allowed.len() == 1 =>
        {
            Outcome::Dialect("a fact that can't change the answer may be missing")
        }
        Some(TOO_DEEP) if !allowed.is_empty() => Outcome::Dialect("depth has no limit"),
        _ => Outcome::Wrong(format!("{answer:?}")),
    }
}

fn check(engine: &Engine, assertion: &Value) -> Result<Answer> {
    let asked = tuple(&assertion["tuple"])?;
    let mut question = Question::new(asked.object, asked.relation, asked.subject, NOW);
    question.facts = facts(assertion);
    Ok(vec![("true".to_owned(), engine.check(&question)?)])
}

fn list_objects(engine: &Engine, assertion: &Value) -> Result<Answer> {
    let [user, kind, relation] =
        ["user", "type", "relation"].map(|name| text(&assertion["request"][name]));
    let (user, facts) = (user.parse()?, facts(assertion));
    let page = engine
        .asker(&user, NOW, &facts)?
        .list_objects(kind, relation, Paging::ALL)?;
    Ok(by_name(page.items))
}

fn list_users(engine: &Engine, assertion: &Value) -> Result<Answer> {
    let request = &assertion["request"];
    let question = SubjectsQuestion {
        object: &text(&request["object"]).parse()?,
        permission: text(&request["relation"]),
        subjects: text(&request["filters"][0]),
        now: NOW,
        facts: &facts(assertion),
    };
    let page = engine.list_subjects(&question, Paging::ALL)?;
    let mut answer = by_name(page.items);
    answer.push((format!("{}:*", question.subjects), page.everyone));
    Ok(answer)
}

fn by_name(list: Vec<(impl ToString, Decision)>) -> Answer {
    list.into_iter()
        .map(|(one, decision)| (one.to_string(), decision))
        .collect()
}

fn tuple(written: &Value) -> Result<Tuple> {
    let [object, relation, user] = ["object", "relation", "user"].map(|name| text(&written[name]));
    let mut tuple = Tuple::new(object.parse()?, relation, user.parse::<Subject>()?);
    tuple.condition = written.get("condition").map(|condition| Condition {
        caveat: text(&condition["name"]).to_owned(),
        facts: facts(condition),
    });
    Ok(tuple)
}

fn facts(of: &Value) -> Facts {
    of["context"].as_object().cloned().unwrap_or_default()
}
