//! A "world": a random schema with relationships and checks, all generated from one seed.

use std::collections::BTreeMap;
use std::fmt;

use nexus_kernel::{Result, Revision, Timestamp};
use nexus_relations::{Condition, Decision, EVERYONE, Engine, Facts, Object, Subject, Tuple};
use serde_json::Value;

use crate::random::Random;
use crate::schema::{Dialect, KINDS, MEMBERS, PARENT};

const QUESTIONS: usize = 100;
/// The maximum number of tuples that may close a cycle. With many, OpenFGA takes seconds for one
/// world.
const BACKWARDS_MAX: usize = 3;
const IDS: [&str; 3] = ["a", "b", "c"];
/// Times in 2001, 2033 and 2223. SpiceDB uses the real clock, which like `NOW` lies between `PAST`
/// and `FUTURE`.
const PAST: Timestamp = Timestamp(10_i64.pow(18));
pub(crate) const NOW: Timestamp = Timestamp(2 * PAST.0);
const FUTURE: Timestamp = Timestamp(8 * PAST.0);

pub(crate) struct World {
    pub(crate) engine: Engine,
    pub(crate) tuples: Vec<Tuple>,
    /// The caveat context that is passed with every check.
    pub(crate) facts: Facts,
    /// The checks, all distinct.
    pub(crate) questions: Vec<Tuple>,
}

impl World {
    pub(crate) fn new(dialect: Dialect, seed: u64) -> Self {
        let random = &mut Random(seed);
        let schema = dialect.schema(random);
        // SpiceDB reports a cycle as an error, and OpenFGA reports a missing fact as an error.
        let mut backwards = match dialect {
            Dialect::SpiceDb => 0,
            Dialect::OpenFga => random.below(BACKWARDS_MAX + 1),
        };
        let mut facts = facts(random, &["level", "limit", "open"]);
        facts.retain(|_, _| dialect == Dialect::OpenFga || random.below(2) == 0);
        let tuples = distinct(20 + random.below(25), || {
            let tuple = tuple(random);
            if is_implicit(&tuple) || schema.allows(&tuple).is_err() {
                return None;
            }
            if !leads_onwards(&tuple) {
                backwards = backwards.checked_sub(1)?;
            }
            Some(tuple)
        });
        let questions = distinct(QUESTIONS, || Some(question(random)));
        let mut engine = Engine::new(schema);
        for tuple in &tuples {
            engine
                .load(tuple, Revision::ZERO)
                .expect("the schema allows it");
        }
        Self {
            engine,
            tuples,
            facts,
            questions,
        }
    }

    /// Returns Nexus's result for each check: `y`, `n`, or `?` for conditional.
    pub(crate) fn answers(&self) -> Result<Vec<char>> {
        let answer = |question: &Tuple| {
            let mut asker = self.engine.asker(&question.subject, NOW, &self.facts)?;
            Ok(match asker.check(&question.object, &question.relation)? {
                Decision::Yes => 'y',
                Decision::No => 'n',
                Decision::Conditional { .. } => '?',
            })
        };
        self.questions.iter().map(answer).collect()
    }
}

impl fmt::Display for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.engine.schema().source())?;
        for tuple in &self.tuples {
            writeln!(f, "{tuple}")?;
        }
        write!(f, "facts: {}", Value::from(self.facts.clone()))
    }
}

/// Draws `count` tuples that differ in more than their caveat and expiry.
fn distinct(count: usize, mut draw: impl FnMut() -> Option<Tuple>) -> Vec<Tuple> {
    let key = |tuple: &Tuple| format!("{}#{}@{}", tuple.object, tuple.relation, tuple.subject);
    let mut found = BTreeMap::new();
    while found.len() < count {
        found.extend(draw().map(|tuple| (key(&tuple), tuple)));
    }
    found.into_values().collect()
}

/// Returns whether a tuple points forwards in a fixed order of objects. Such tuples cannot form a
/// cycle.
fn leads_onwards(tuple: &Tuple) -> bool {
    let (from, to) = (&tuple.object, &tuple.subject.object);
    to.kind == "user" || (&from.id, &from.kind) < (&to.id, &to.kind)
}

/// Returns whether a tuple states that a set contains itself, which OpenFGA refuses to store.
fn is_implicit(tuple: &Tuple) -> bool {
    tuple.subject.object == tuple.object && tuple.subject.relation.as_ref() == Some(&tuple.relation)
}

fn tuple(random: &mut Random) -> Tuple {
    let subject = match random.below(16) {
        0 => Object::new("user", EVERYONE).into(),
        1 | 2 => object(random, &["user"]).into(),
        3..7 => object(random, &KINDS).into(),
        _ => holders(random),
    };
    let relation = *random.one_of(&[PARENT, MEMBERS[0], MEMBERS[1], MEMBERS[2]]);
    Tuple {
        condition: (random.below(2) == 0).then(|| condition(random)),
        expires: *random.one_of(&[None, None, Some(PAST), Some(FUTURE)]),
        ..Tuple::new(object(random, &KINDS), relation, subject)
    }
}

fn question(random: &mut Random) -> Tuple {
    let subject = match random.below(20) {
        0 => Object::new("user", "stranger").into(),
        1 => object(random, &["file"]).into(),
        2 => holders(random),
        _ => object(random, &["user"]).into(),
    };
    Tuple::new(object(random, &KINDS), *random.one_of(&MEMBERS), subject)
}

fn object(random: &mut Random, kinds: &[&str]) -> Object {
    Object::new(*random.one_of(kinds), *random.one_of(&IDS))
}

fn holders(random: &mut Random) -> Subject {
    let sets = [
        ("team", "first"),
        ("team", "two"),
        ("file", "second"),
        ("file", "three"),
    ];
    let (kind, relation) = *random.one_of(&sets);
    Subject {
        object: object(random, &[kind]),
        relation: Some(relation.to_owned()),
    }
}

fn condition(random: &mut Random) -> Condition {
    let (caveat, names) =
        *random.one_of(&[("when", &["open"][..]), ("below", &["level", "limit"])]);
    let mut facts = facts(random, names);
    facts.retain(|_, _| random.below(2) == 0);
    Condition {
        caveat: caveat.to_owned(),
        facts,
    }
}

fn facts(random: &mut Random, names: &[&str]) -> Facts {
    let mut value = |name| match name {
        "open" => Value::from(random.below(2) == 0),
        _ => Value::from(random.below(4)),
    };
    names
        .iter()
        .map(|name| (name.to_string(), value(*name)))
        .collect()
}
