use nexus_kernel::{Kind, Timestamp};

use super::*;
use crate::{Decision, Question};

const SCHEMA: &str = "use expiration
    caveat friday(day string) { day == 'friday' }
    definition user {}
    definition group { relation member: user | group#member }
    definition file {
        relation viewer: user | user with friday | user with expiration | group#member
        permission view = viewer
    }";

fn engine(tuples: &[&str]) -> Engine {
    let mut engine = Engine::new(Schema::parse(SCHEMA).expect("the schema is well formed"));
    engine
        .apply(Revision(1), &writes(tuples))
        .expect("the schema allows them");
    engine
}

fn writes(tuples: &[&str]) -> Vec<Change> {
    tuples
        .iter()
        .map(|tuple| Change::Write(tuple.parse().expect("it is well formed")))
        .collect()
}

fn sees(engine: &Engine, user: &str, now: Timestamp) -> Decision {
    let [file, user] = ["file:a".to_owned(), format!("user:{user}")];
    let question = Question::new(
        file.parse().expect("a file"),
        "view",
        user.parse().expect("a user"),
        now,
    );
    engine.check(&question).expect("it is a small question")
}

/// What was revoked is gone with the next question.
#[test]
fn a_deleted_relationship_no_longer_counts() {
    let mut engine = engine(&[
        "file:a#viewer@group:eng#member",
        "group:eng#member@user:ann",
    ]);
    assert_eq!(sees(&engine, "ann", Timestamp::EPOCH), Decision::Yes);
    let gone = "group:eng#member@user:ann"
        .parse()
        .expect("it is well formed");
    engine
        .apply(Revision(2), &[Change::Delete(gone)])
        .expect("it is there");
    assert_eq!(sees(&engine, "ann", Timestamp::EPOCH), Decision::No);
    assert_eq!((engine.len(), engine.revision()), (1, Revision(2)));
}

/// A batch counts whole or not at all.
#[test]
fn one_refused_change_refuses_its_batch() {
    let mut engine = engine(&[]);
    for refused in [
        "file:a#viewer@file:b",
        "file:a#view@user:ann",
        "disk:a#viewer@user:ann",
        "file:a#owner@user:ann",
    ] {
        let error = engine
            .apply(Revision(2), &writes(&["file:a#viewer@user:ann", refused]))
            .expect_err(refused);
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert!(error.to_string().contains(refused), "{error}");
        assert!(engine.is_empty());
    }
    let stale = engine
        .apply(Revision(0), &[])
        .expect_err("revision 1 was applied");
    assert_eq!(stale.kind(), Kind::Conflict);
}

/// A relationship does not count from the moment at which it expires.
#[test]
fn expired_relationships_do_not_count() {
    let engine = engine(&["file:a#viewer@user:ann[expiration:2030-01-01T00:00:00Z]"]);
    let end = crate::text::read_moment("2030-01-01T00:00:00Z").expect("it is a moment");
    assert_eq!(sees(&engine, "ann", end.plus_nanos(-1)), Decision::Yes);
    assert_eq!(sees(&engine, "ann", end), Decision::No);
}

/// An engine filled from what another one lists answers the same.
#[test]
fn tuples_come_back_as_they_were_written() {
    let tuples = [
        "file:a#viewer@user:ann",
        "file:a#viewer@user:bob[expiration:2030-01-01T00:00:00Z]",
        "file:a#viewer@user:cid[friday]",
        "file:a#viewer@user:dot[friday:{\"day\":\"friday\"}]",
        "file:a#viewer@group:eng#member",
    ];
    let engine = engine(&tuples);
    let mut listed: Vec<String> = engine
        .tuples()
        .map(|(tuple, _)| tuple.to_string())
        .collect();
    listed.sort();
    let mut expected = tuples.map(str::to_owned);
    expected.sort();
    assert_eq!(listed, expected);
    assert!(engine.tuples().all(|(_, revision)| revision == Revision(1)));
    assert_eq!(
        sees(&engine, "cid", Timestamp::EPOCH),
        Decision::Conditional {
            missing: vec!["day".to_owned()]
        }
    );
    assert_eq!(sees(&engine, "dot", Timestamp::EPOCH), Decision::Yes);
}

/// What is found out inside a circle that lies in another is not kept before the outer one is solved.
#[test]
fn circles_within_circles_deny_nobody_wrongly() {
    for [first, last] in [["b", "e"], ["e", "b"]] {
        let nested = [
            ("a", first),
            ("a", "d"),
            ("a", last),
            ("b", "a"),
            ("b", "c"),
            ("c", "b"),
            ("d", "c"),
        ];
        let nested =
            nested.map(|(outer, inner)| format!("group:{outer}#member@group:{inner}#member"));
        let mut tuples: Vec<&str> = nested.iter().map(String::as_str).collect();
        tuples.push("group:e#member@user:ann");
        let ann = Subject::from(Object::new("user", "ann"));
        let ask = |id| {
            Question::new(
                Object::new("group", id),
                "member",
                ann.clone(),
                Timestamp::EPOCH,
            )
        };
        for answer in engine(&tuples).check_all(&["a", "d"].map(ask)) {
            assert_eq!(answer.unwrap(), Decision::Yes);
        }
    }
}
