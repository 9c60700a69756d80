//! Tests permission checks on files, partly by comparison with the general engine.

use nexus_kernel::Kind;

use super::*;
use crate::reference::compare::engine;
use crate::reference::properties::at_all_sizes;
use crate::reference::random::Random;
use crate::{Decision, EVERYONE, Question, Schema};

const SEEDS: u64 = 25;
const INODES: usize = 7;
const NOW: Timestamp = Timestamp::EPOCH;
/// The last principal appears in no relationship.
const PRINCIPALS: [&str; 4] = ["user:a", "user:b", "agent:a", "user:z"];
const LEVELS: [(&str, Access); 3] = [
    ("own", Access::Own),
    ("edit", Access::Edit),
    ("view", Access::View),
];

fn files(definitions: &str, tuples: &[&str]) -> Files {
    let mut files = Files::new(definitions).unwrap();
    for tuple in tuples {
        files.load(&tuple.parse().unwrap(), Revision(1)).unwrap();
    }
    files
}

/// A random tree. The general engine sees it as parent tuples, and `files` sees it as chains of
/// ancestors.
struct World {
    random: Random,
    chains: Vec<Vec<u64>>,
    files: Files,
    general: Engine,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let (mut chains, mut parents) = (vec![vec![0]], Vec::new());
        for inode in 1..INODES {
            let parent = inode.saturating_sub(1 + random.below(2));
            chains.push([&chains[parent][..], &[inode as u64]].concat());
            parents.push(
                format!("file:{inode}#parent@file:{parent}")
                    .parse()
                    .unwrap(),
            );
        }
        let general = engine(&Schema::parse(FILES_SCHEMA).unwrap(), &parents);
        let mut world = Self {
            random,
            chains,
            files: files("", &[]),
            general,
        };
        // A file with many tuples is searched in another way.
        for empty in 0..30 {
            world.apply(Change::Write(
                format!("file:1#viewer@group:e{empty}#member")
                    .parse()
                    .unwrap(),
            ));
        }
        world
    }

    fn apply(&mut self, change: Change) {
        let changes = [change];
        self.files.apply(Revision(1), &changes).unwrap();
        self.general.apply(Revision(1), &changes).unwrap();
    }

    /// Opens the files anew, with each tuple given twice.
    fn reload(&mut self) {
        let (mut loader, stored) = (Loader::new("").unwrap(), self.files.engine());
        for (tuple, revision) in stored.tuples().chain(stored.tuples()) {
            loader.load(&tuple, revision).unwrap();
        }
        let loaded = loader.finish();
        assert_eq!(loaded.engine().len(), stored.len());
        self.files = loaded;
    }

    fn tuple(&mut self) -> Tuple {
        let random = &mut self.random;
        let (file, group) = (random.below(INODES), random.below(4));
        let subject = match random.below(7) {
            group @ 0..4 => format!("group:{group}#member"),
            other => PRINCIPALS[other - 4].to_owned(),
        };
        let text = match random.below(14) {
            0 => return format!("file:{file}#stop@file:{file}").parse().unwrap(),
            1 => format!("file:{file}#denied@{subject}"),
            2 => format!("file:{file}#viewer@{}:*", random.one_of(&["user", "agent"])),
            3..8 => format!(
                "file:{file}#{}@{subject}",
                random.one_of(&["owner", "editor", "viewer"])
            ),
            _ => format!("group:{group}#member@{subject}"),
        };
        let expires = random
            .one_of(&[None, None, None, Some(1), Some(2)])
            .map(Timestamp);
        Tuple {
            expires,
            ..text.parse().unwrap()
        }
    }

    /// Compares every answer for one principal with what the general check says.
    fn compare(&self, name: &str, now: Timestamp, seed: u64) {
        let (subject, facts) = (name.parse().unwrap(), crate::Facts::new());
        let mut asker = self.general.asker(&subject, now, &facts).unwrap();
        let rights = self.files.rights(Principal::parse(name).unwrap(), now);
        let everyone = Object::new(&subject.object.kind, EVERYONE);
        for (inode, chain) in (0..).zip(&self.chains) {
            let case = format!("seed {seed}: {name} at {chain:?}");
            let mut has = |name| asker.check(&Object::file(inode), name).unwrap() == Decision::Yes;
            let expected = LEVELS
                .iter()
                .find(|level| has(level.0))
                .map_or(Access::None, |level| level.1);
            assert_eq!(rights.access(chain), expected, "{case}");

            for given in [Access::None, Access::Edit] {
                let of_entry = rights.access_in(&chain[..chain.len() - 1], given);
                assert_eq!(of_entry(inode), rights.access_given(chain, given), "{case}");
            }

            let granted = LEVELS
                .iter()
                .map(|level| &level.1)
                .find(|access| has(access.relation().unwrap()));
            assert_eq!(rights.granted().get(&inode), granted, "{case}");

            let is_promised = (1..=chain.len()).any(|end| !rights.may_hide_below(&chain[..end]));
            assert!(!is_promised || expected >= Access::View, "{case}");

            let who = self.files.who(chain, now, Paging::ALL).unwrap().items;
            let listed = |one: &Object| who.iter().find(|found| found.0 == *one);
            let listed = listed(&subject.object).or(listed(&everyone));
            assert_eq!(
                listed.map_or(Access::None, |found| found.1),
                expected,
                "{case}"
            );

            for (_, wanted) in LEVELS {
                let why = rights.explain(chain, wanted);
                let mut links = why.proof.windows(2);
                assert!(
                    links.all(|pair| pair[0].subject.object == pair[1].object),
                    "{case}"
                );
                let arrives = why
                    .proof
                    .last()
                    .is_some_and(|last| last.subject == subject || last.subject.object == everyone);
                let said = [
                    why.decision == Decision::Yes,
                    why.obstacles.is_empty(),
                    arrives,
                ];
                assert_eq!(said, [expected >= wanted; 3], "{case}");
            }
        }
    }
}

/// What is answered of a chain is what the general check makes of the default schema, after any writes and deletions.
#[test]
fn chains_agree_with_the_general_check() {
    for seed in 0..SEEDS {
        let (mut world, mut written) = (World::new(seed), Vec::new());
        for round in 0..12 {
            for _ in 0..3 {
                let tuple = world.tuple();
                written.push(tuple.clone());
                world.apply(Change::Write(tuple));
            }
            let gone = written.swap_remove(world.random.below(written.len()));
            world.apply(Change::Delete(gone));
            if round == 5 {
                world.reload();
            }
            if round == 8 {
                world
                    .files
                    .set_definitions(Revision(1), "definition tool {}")
                    .unwrap();
            }
            for name in PRINCIPALS {
                world.compare(name, Timestamp(round % 3), seed);
            }
        }
        at_all_sizes(|paging| world.files.who(&world.chains[3], NOW, paging).unwrap());
    }
}

/// A stop cuts off the grants above it and no denial, and a no says which of them it is.
#[test]
fn a_stop_ends_grants_and_no_denial() {
    let tuples = [
        "file:1#owner@user:ann",
        "file:2#owner@user:bob",
        "file:2#stop@file:2",
        "file:1#denied@user:bob",
    ];
    let files = files("", &tuples);
    let why_not = |user| -> Vec<String> {
        let why = files
            .rights(Principal::User(user), NOW)
            .explain(&[1, 2, 3], Access::View);
        why.obstacles.iter().map(ToString::to_string).collect()
    };
    assert_eq!(
        why_not("ann"),
        [
            "excluded by: file:2#stop@file:2 file:1#owner@user:ann",
            "missing: file:3#viewer"
        ]
    );
    assert_eq!(why_not("bob"), ["excluded by: file:1#denied@user:bob"]);
    let in_force: Vec<_> = files
        .grants(&[1, 2, 3], NOW)
        .iter()
        .map(Tuple::to_string)
        .collect();
    assert_eq!(in_force, tuples[1..]);
}

#[test]
fn barriers_for_others_hide_nothing() {
    let files = files(
        "",
        &[
            "file:1#viewer@user:*",
            "file:2#stop@file:2",
            "file:2#viewer@user:ann",
            "file:3#denied@user:bob",
        ],
    );
    let may_hide = |user| {
        files
            .rights(Principal::User(user), NOW)
            .may_hide_below(&[1])
    };
    assert_eq!(["ann", "bob", "cid"].map(may_hide), [false, true, true]);
}

#[test]
fn tuples_that_no_chain_could_mean_are_refused() {
    let mut files = files("", &[]);
    for text in [
        "file:2#parent@file:1",
        "file:2#stop@file:1",
        "file:02#viewer@user:ann",
        "file:+2#viewer@user:ann",
        "file:plan#viewer@user:ann",
        "file:2#editor@user:*",
    ] {
        let changes = [Change::Write(text.parse().unwrap())];
        for refused in [
            Loader::new("")
                .unwrap()
                .load(changes[0].tuple(), Revision(1)),
            files.validate(&changes),
            files.apply(Revision(1), &changes),
            files.load(changes[0].tuple(), Revision(1)),
        ] {
            assert_eq!(refused.unwrap_err().fact("relationship"), Some(text));
        }
    }
    assert!(files.engine().is_empty());
}

/// A zone's own types, in either language, have the same users and groups as its files.
#[test]
fn own_definitions_stand_beside_the_default_ones() {
    for own in [
        "definition tool { relation caller: group#member }",
        "model\n schema 1.1\ntype user\ntype tool\n relations\n  define caller: [group#member]",
    ] {
        let files = files(
            own,
            &[
                "tool:grep#caller@group:eng#member",
                "group:eng#member@user:ann",
            ],
        );
        let question = Question::new(
            Object::new("tool", "grep"),
            "caller",
            "user:ann".parse().unwrap(),
            NOW,
        );
        assert_eq!(files.engine().check(&question).unwrap(), Decision::Yes);
        assert_eq!(files.definitions(), own);
        assert_eq!(
            files.validate_definitions("").unwrap_err().kind(),
            Kind::Conflict
        );
    }
}

/// A permission on a file is never answered without its chain, which might hold a denial.
#[test]
fn nothing_answers_for_a_file_without_its_chain() {
    let question = Question::new(Object::file(1), "view", "user:ann".parse().unwrap(), NOW);
    let refused = files("", &["file:1#viewer@user:ann"])
        .engine()
        .check(&question);
    assert_eq!(refused.unwrap_err().kind(), Kind::InvalidArgument);
    for own in [
        "\ndefinition note { relation reader: file#view }",
        "\ndefinition note { relation on: file permission read = on & on->view }",
        "\ndefinition file { relation reader: user }",
    ] {
        assert_eq!(Files::new(own).unwrap_err().fact("line"), Some("2"));
    }
}
