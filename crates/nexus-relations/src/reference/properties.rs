//! Property tests that compare lists, explanations and expansions with checks, on random schemas
//! and relationships with caveats and expiry.

use nexus_kernel::Timestamp;

use super::compare::{MEMBERS, engine, objects, world};
use super::random::Random;
use crate::{
    Condition, Decision, EVERYONE, Engine, Expansion, Facts, Filter, Object, Obstacle, Page,
    Paging, Question, Schema, Subject, SubjectsQuestion, Tuple,
};

const SEEDS: u64 = 60;
const NOW: Timestamp = Timestamp(5);

/// Generates an engine in which some relationships have expired, and some caveats hold, fail or
/// lack their fact.
fn uncertain(seed: u64) -> Engine {
    let (schema, mut tuples) = world(seed);
    let mut text = "use expiration caveat when(open bool) { open }\n".to_owned();
    for line in schema.source().lines() {
        text += line;
        for allowed in line.split(": ").skip(1).flat_map(|all| all.split(" | ")) {
            text += &format!(" | {allowed} with when | {allowed} with expiration");
        }
        text += "\n";
    }
    let mut random = Random(seed);
    tuples.extend((0..15).map(|_| random.tuple(&schema)));
    for tuple in &mut tuples {
        match random.below(6) {
            0 => tuple.expires = Some(NOW.plus_nanos(*random.one_of(&[0, 1]))),
            1 => {
                let open = *random.one_of(&[None, Some(true), Some(false)]);
                let facts = Facts::from_iter(open.map(|open| ("open".to_owned(), open.into())));
                let caveat = "when".to_owned();
                tuple.condition = Some(Condition { caveat, facts });
            }
            _ => {}
        }
    }
    engine(&Schema::parse(&text).unwrap(), &tuples)
}

fn check(engine: &Engine, object: &Object, permission: &str, subject: &Subject) -> Decision {
    engine
        .check(&Question::new(
            object.clone(),
            permission,
            subject.clone(),
            NOW,
        ))
        .unwrap()
}

fn files() -> impl Iterator<Item = Object> {
    objects().into_iter().filter(|object| object.kind == "file")
}

fn permissions() -> impl Iterator<Item = (Object, &'static str)> {
    files().flat_map(|file| MEMBERS.map(|name| (file.clone(), name)))
}

fn subjects() -> [Subject; 6] {
    [
        "user:a",
        "user:d",
        "file:a",
        "file:d",
        "team:b#first",
        "file:c#three",
    ]
    .map(|text| text.parse().unwrap())
}

/// Returns a whole list, after asserting that every page size gives the same items, in full pages
/// and with no empty last page.
pub(crate) fn at_all_sizes<T: PartialEq + std::fmt::Debug>(
    mut list: impl FnMut(Paging<'_>) -> Page<T>,
) -> Vec<T> {
    let whole = list(Paging::ALL).items;
    for limit in 1..=whole.len() {
        let mut next = None;
        for expected in whole.chunks(limit) {
            let after = next.as_deref();
            let page = list(Paging { after, limit });
            assert_eq!(page.items, expected);
            next = page.next;
        }
        assert_eq!(next, None);
    }
    whole
}

/// A list of objects contains exactly those that a check allows, at every page size.
#[test]
fn listed_objects_are_those_that_check_allows() {
    for seed in 0..SEEDS {
        let (engine, facts) = (uncertain(seed), Facts::new());
        for subject in subjects() {
            let mut asker = engine.asker(&subject, NOW, &facts).unwrap();
            for name in MEMBERS {
                let checked =
                    files().map(|file| (file.clone(), check(&engine, &file, name, &subject)));
                let allowed: Vec<_> = checked.filter(|found| found.1 != Decision::No).collect();
                let listed =
                    at_all_sizes(|paging| asker.list_objects("file", name, paging).unwrap());
                assert_eq!(listed, allowed, "seed {seed}: {name}@{subject}");
            }
        }
    }
}

/// A list of subjects, with its wildcard and exceptions, agrees with a check of each subject, at
/// every page size.
#[test]
fn listed_subjects_are_those_that_check_allows() {
    for seed in 0..SEEDS {
        let (engine, facts) = (uncertain(seed), &Facts::new());
        for (ref object, permission) in permissions() {
            for (kind, relation) in [
                ("user", ""),
                ("file", ""),
                ("team", "#first"),
                ("file", "#three"),
            ] {
                let subjects = &format!("{kind}{relation}");
                let question = SubjectsQuestion {
                    object,
                    permission,
                    subjects,
                    now: NOW,
                    facts,
                };
                let mut everyone = Decision::No;
                let listed = at_all_sizes(|paging| {
                    let page = engine.list_subjects(&question, paging).unwrap();
                    let (mut items, next) = (page.items, page.next);
                    items.extend(page.except.into_iter().map(|one| (one, Decision::No)));
                    items.sort_by(|one, other| one.0.cmp(&other.0));
                    everyone = page.everyone;
                    Page { items, next }
                });
                for id in ["a", "b", "c", "d"] {
                    let subject = format!("{kind}:{id}{relation}").parse().unwrap();
                    let named = listed.iter().find(|(named, _)| *named == subject);
                    let said = named.map_or(&everyone, |(_, decision)| decision);
                    let checked = check(&engine, object, permission, &subject);
                    assert_eq!(
                        *said, checked,
                        "seed {seed}: {object}#{permission}@{subject}"
                    );
                }
            }
        }
    }
}

/// An explanation agrees with the check. Its proof consists of stored tuples and suffices on its
/// own, and its obstacles are real.
#[test]
fn explanations_agree_with_check() {
    for seed in 0..SEEDS {
        let whole = uncertain(seed);
        let stored: Vec<Tuple> = whole.tuples().map(|(tuple, _)| tuple).collect();
        let are_stored = |proof: &[Tuple]| proof.iter().all(|tuple| stored.contains(tuple));
        for ((object, permission), subject) in
            permissions().flat_map(|one| subjects().map(|subject| (one.clone(), subject)))
        {
            let question = Question::new(object, permission, subject, NOW);
            let why = whole.explain(&question).unwrap();
            assert_eq!(why.decision, whole.check(&question).unwrap(), "seed {seed}");
            let is_real = |obstacle: &Obstacle| match obstacle {
                Obstacle::Missing { object, relation } => {
                    check(&whole, object, relation, &question.subject) != Decision::Yes
                }
                Obstacle::Expired(tuple) => tuple.expires == Some(NOW),
                Obstacle::Unmet(tuple) => tuple.to_string().contains("false"),
                Obstacle::Undecided(tuple) => tuple.to_string().ends_with("[when]"),
                Obstacle::Excluded(proof) => are_stored(proof),
            };
            let is_founded = match &why.decision {
                Decision::Yes => {
                    engine(whole.schema(), &why.proof).check(&question).unwrap() == Decision::Yes
                }
                Decision::No => why.proof.is_empty(),
                Decision::Conditional { missing } => {
                    missing == &["open"]
                        && why
                            .obstacles
                            .iter()
                            .any(|one| matches!(one, Obstacle::Undecided(_)))
                }
            };
            let is_right =
                is_founded && are_stored(&why.proof) && why.obstacles.iter().all(is_real);
            assert!(is_right, "seed {seed}: {question:?}\n{why:?}");
        }
    }
}

fn contains(engine: &Engine, set: &Expansion, who: &Subject) -> bool {
    let has = |set: &Expansion| contains(engine, set, who);
    match set {
        Expansion::Union(sets) => sets.iter().any(has),
        Expansion::Intersection(sets) => sets.iter().all(has),
        Expansion::Exclusion(from, what) => has(from) && !has(what),
        Expansion::Leaf { subject, .. } => match &subject.relation {
            Some(name) => check(engine, &subject.object, name, who) == Decision::Yes,
            None => subject == who || subject.object == Object::new(&who.object.kind, EVERYONE),
        },
    }
}

/// An expansion contains exactly the subjects that a check allows.
#[test]
fn expansions_agree_with_check() {
    for seed in 0..SEEDS {
        let whole = uncertain(seed);
        let tuples = whole.tuples().map(|(tuple, _)| tuple);
        let plain: Vec<_> = tuples.filter(|tuple| tuple.condition.is_none()).collect();
        let engine = engine(whole.schema(), &plain);
        for (object, permission) in permissions() {
            let set = engine.expand(&object, permission, NOW).unwrap();
            for who in subjects().iter().filter(|who| who.relation.is_none()) {
                let allowed = check(&engine, &object, permission, who) == Decision::Yes;
                assert_eq!(
                    contains(&engine, &set, who),
                    allowed,
                    "seed {seed}: {set:?}"
                );
            }
        }
    }
}

/// A read returns the relationships that match its filter, in order, at every page size.
#[test]
fn reads_give_what_their_filter_describes() {
    let engine = uncertain(1);
    for given in 0..128 {
        let pick = |bit: u8, name| (given >> bit & 1 == 1).then_some(name);
        let filter = Filter {
            object_kind: pick(0, "file"),
            object_id: pick(1, "a"),
            relation: pick(2, "up"),
            subject_kind: pick(3, "team"),
            subject_id: pick(4, "b"),
            subject_relation: pick(5, ""),
            expired_at: pick(6, "").map(|_| NOW),
        };
        let mut expected: Vec<_> = engine.tuples().collect();
        expected.retain(|(tuple, _)| {
            let (object, subject) = (&tuple.object, &tuple.subject);
            let agrees = [
                object.kind == "file",
                object.id == "a",
                tuple.relation == "up",
                subject.object.kind == "team",
                subject.object.id == "b",
                subject.relation.is_none(),
                tuple.expires == Some(NOW),
            ];
            (0..7).all(|bit| agrees[bit] || given >> bit & 1 == 0)
        });
        expected.sort_by_key(|(tuple, _)| {
            (
                tuple.object.clone(),
                tuple.relation.clone(),
                tuple.subject.clone(),
            )
        });
        assert_eq!(
            at_all_sizes(|paging| engine.read(&filter, paging).unwrap()),
            expected
        );
    }
}
