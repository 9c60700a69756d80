//! Tests permission checks and changes to relationships in the general engine.

use nexus_kernel::{Kind, Timestamp};

use super::*;
use crate::{Decision, Facts, Filter, Paging, Question, SubjectsQuestion};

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

/// A revocation takes effect at the next check.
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

fn may_ann_view() -> Question {
    let (file, ann) = (Object::new("file", "a"), Object::new("user", "ann"));
    Question::new(file, "view", ann.into(), Timestamp::EPOCH)
}

/// A revocation of what can't exist is refused, and not taken for done.
#[test]
fn a_misspelt_deletion_is_refused() {
    let delete = |text: &str| engine(&[]).validate(&[Change::Delete(text.parse().unwrap())]);
    delete("file:a#viewer@user:ann").expect("it may be gone already");
    for text in ["file:a#veiwer@user:ann", "file:a#view@user:ann"] {
        assert_eq!(delete(text).unwrap_err().fact("relationship"), Some(text));
    }
}

/// A schema is changed only if all that is stored fits it, and then counts for the next question.
#[test]
fn a_schema_has_to_fit_what_is_stored() {
    let mut engine = engine(&["file:a#viewer@user:ann", "file:a#viewer@user:bob[friday]"]);
    let before: Vec<_> = engine.tuples().collect();
    let changed = |from, to| Schema::parse(&SCHEMA.replace(from, to)).unwrap();
    let error = engine
        .set_schema(Revision(2), changed("| user with friday", ""))
        .unwrap_err();
    assert_eq!(
        (error.kind(), error.fact("count")),
        (Kind::Conflict, Some("1"))
    );
    assert_eq!(
        error.fact("relationship"),
        Some("file:a#viewer@user:bob[friday]")
    );
    let renumbered = changed("user {}", "user { relation boss: user }");
    engine.set_schema(Revision(2), renumbered).unwrap();
    assert_eq!(sees(&engine, "ann", Timestamp::EPOCH), Decision::Yes);
    engine
        .set_schema(Revision(3), changed("= viewer", "= nil"))
        .unwrap();
    assert_eq!(sees(&engine, "ann", Timestamp::EPOCH), Decision::No);
    assert_eq!(engine.tuples().collect::<Vec<_>>(), before);
}

/// A cursor holds on another engine, even where the relationship that it names is gone.
#[test]
fn a_cursor_outlasts_its_engine() {
    let [a, b, c] = ["a", "b", "c"].map(|id| format!("file:{id}#viewer@user:ann"));
    let read = |tuples: &[&str], after, limit| {
        engine(tuples).read(&Filter::default(), Paging { after, limit })
    };
    let next = read(&[&a, &b, &c], None, 2).unwrap().next;
    let rest = read(&[&c, &a], next.as_deref(), 2).unwrap();
    assert_eq!(rest.items, [(c.parse().unwrap(), Revision(1))]);
    for (after, limit) in [(None, 0), (Some("nonsense"), 1)] {
        assert_eq!(
            read(&[], after, limit).unwrap_err().kind(),
            Kind::InvalidArgument
        );
    }
}

/// Depth has no limit but the budget, and what exceeds that is an error, never a no or a short list.
#[test]
fn a_spent_budget_is_an_error() {
    let mut engine = engine(&["file:a#viewer@group:0#member", "group:5000#member@user:ann"]);
    for outer in 0..5000 {
        let tuple = format!("group:{outer}#member@group:{}#member", outer + 1);
        engine.load(&tuple.parse().unwrap(), Revision(1)).unwrap();
    }
    let (question, facts) = (may_ann_view(), &Facts::new());
    assert_eq!(engine.explain(&question).unwrap().proof.len(), 5002);
    engine.set_budget(1);
    let (object, now) = (&question.object, question.now);
    let who = SubjectsQuestion {
        object,
        permission: "view",
        subjects: "user",
        now,
        facts,
    };
    let mut asker = engine.asker(&question.subject, now, facts).unwrap();
    for error in [
        asker.check(object, "view").unwrap_err(),
        asker.check(object, "view").expect_err("no answer was kept"),
        asker.list_objects("file", "view", Paging::ALL).unwrap_err(),
        engine.list_subjects(&who, Paging::ALL).unwrap_err(),
        engine.explain(&question).unwrap_err(),
        engine.expand(object, "viewer", now).unwrap_err(),
    ] {
        assert_eq!(error.kind(), Kind::LimitExceeded);
    }
}

/// A no names what has expired, and the groups that would give a yes.
#[test]
fn a_no_says_what_is_missing() {
    let expired = "file:a#viewer@user:ann[expiration:1960-01-01T00:00:00Z]";
    let why = engine(&[expired, "file:a#viewer@group:eng#member"])
        .explain(&may_ann_view())
        .unwrap();
    let said: Vec<_> = why.obstacles.iter().map(ToString::to_string).collect();
    assert_eq!(
        said,
        [&format!("expired: {expired}"), "missing: group:eng#member"]
    );
}
