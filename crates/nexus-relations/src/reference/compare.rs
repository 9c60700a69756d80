//! Tests the engine against the reference evaluator, on random schemas and relationships.

use nexus_kernel::{Revision, Timestamp};

use super::Reference;
use super::random::Random;
use crate::{Change, Decision, Engine, Facts, Object, Schema, Subject, Tuple};

const SEEDS: u64 = 40;

/// Generates a schema that the engine accepts, and relationships for it.
pub(super) fn world(seed: u64) -> (Schema, Vec<Tuple>) {
    let mut random = Random(seed);
    let schema = loop {
        // Schemas that cannot be stratified are rejected.
        if let Ok(schema) = Schema::parse(&random.schema()) {
            break schema;
        }
    };
    let count = 3 + random.below(20);
    let tuples = (0..count).map(|_| random.tuple(&schema)).collect();
    (schema, tuples)
}

pub(crate) fn engine(schema: &Schema, tuples: &[Tuple]) -> Engine {
    let mut engine = Engine::new(schema.clone());
    let changes: Vec<Change> = tuples.iter().cloned().map(Change::Write).collect();
    engine
        .apply(Revision(1), &changes)
        .expect("the schema allows them");
    engine
}

/// Returns every object that the tests query. The id `d` appears in no relationship.
pub(super) fn objects() -> Vec<Object> {
    let kinds = ["user", "team", "file"];
    kinds
        .into_iter()
        .flat_map(|kind| ["a", "b", "c", "d"].map(|id| Object::new(kind, id)))
        .collect()
}

pub(super) const MEMBERS: [&str; 6] = ["up", "first", "second", "one", "two", "three"];

fn subjects() -> Vec<Subject> {
    let holders = |object: Object| {
        let named = MEMBERS.map(|name| Subject {
            object: object.clone(),
            relation: Some(name.to_owned()),
        });
        let is_user = object.kind == "user";
        let named = named.into_iter().filter(move |_| !is_user);
        named.chain([object.into()])
    };
    objects().into_iter().flat_map(holders).collect()
}

/// Checks agree with the reference evaluator, for any schema and in any order.
#[test]
fn checks_agree_with_sets_written_out() {
    for seed in 0..SEEDS {
        let (schema, tuples) = world(seed);
        let engine = engine(&schema, &tuples);
        let reference = Reference::new(schema.source(), &tuples, &objects());
        let facts = Facts::new();
        for subject in subjects() {
            let mut asker = engine
                .asker(&subject, Timestamp::EPOCH, &facts)
                .expect("the subject is known");
            let mut objects = objects();
            objects.retain(|object| object.kind != "user");
            let turn = seed as usize % objects.len();
            objects.rotate_left(turn);
            for object in &objects {
                for permission in MEMBERS {
                    let expected = if reference.has(object, permission, &subject) {
                        Decision::Yes
                    } else {
                        Decision::No
                    };
                    let found = asker
                        .check(object, permission)
                        .expect("it is a small question");
                    let mut fresh = engine
                        .asker(&subject, Timestamp::EPOCH, &facts)
                        .expect("the subject is known");
                    let alone = fresh
                        .check(object, permission)
                        .expect("it is a small question");
                    assert_eq!(
                        (&found, &alone),
                        (&expected, &expected),
                        "seed {seed}: {object}#{permission}@{subject}\n{}\n{}",
                        schema.source(),
                        written(&tuples)
                    );
                }
            }
        }
    }
}

fn written(tuples: &[Tuple]) -> String {
    tuples.iter().map(|tuple| format!("{tuple}\n")).collect()
}
