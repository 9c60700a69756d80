//! Tests the matching and ranking of passages.

use std::collections::HashMap;

use proptest::prelude::*;
use proptest::string::string_regex;

use super::*;

mod languages;

fn lookups(wanted: &Wanted) -> Vec<Forms> {
    wanted.words.iter().flat_map(Query::lookups).collect()
}

fn digest(passages: &[&str], lookups: &[Forms]) -> Digest {
    let (mut builder, mut analyzer) = (DigestBuilder::default(), Analyzer::default());
    for passage in passages {
        builder.passage(&mut analyzer, 0, &[passage]);
    }
    builder.finish(lookups)
}

fn by_words(question: &str, limit: usize) -> Wanted {
    Wanted {
        words: Query::new(question),
        meaning: None,
        limit,
        one_per_file: false,
    }
}

/// Ranks files, each given as a name and passages. Returns the file and passage index of each
/// match, best first.
fn found(files: &[(&str, &[&str])], wanted: &Wanted) -> Vec<(usize, usize)> {
    let lookups = lookups(wanted);
    let files: Vec<_> = files
        .iter()
        .map(|(name, passages)| (Name::of(name, &lookups), digest(passages, &lookups)))
        .collect();
    found_in_digests(&files, wanted)
}

fn found_in_digests(files: &[(Name, Digest)], wanted: &Wanted) -> Vec<(usize, usize)> {
    let candidates: Vec<_> = files
        .iter()
        .map(|(name, digest)| Candidate::new(digest, None, name, 1.0))
        .collect();
    rank(&candidates, wanted)
        .iter()
        .map(|one| (one.candidate, one.passage))
        .collect()
}

#[test]
fn a_word_is_found_in_its_other_forms() {
    for (question, text) in [
        ("rotating key", "Keys are ROTATED"),
        ("cafe strasse", "Café an der Straße"),
        ("café", "cafe\u{301}"),
        ("rotate keys", "fn rotateKeys() or rotate_keys"),
        ("server", "HTTPServer"),
        ("1250000", "| $1,250,000.00 |"),
        ("postgresql", "PostgreSQL"),
        ("密钥", "我们每年更换密钥。"),
        ("กุญแจ", "เปลี่ยนกุญแจทุกปี"),
        ("lodz orsted", "Łódź and Ørsted"),
        ("محمد", "مُحَمَّد"),
        ("회의", "\u{1112}\u{116c}\u{110b}\u{1174}"),
        ("indemnification", "indemni-\nfication"),
        ("hyphen error", "hy\u{ad}phen \u{1b}[1;31merror\u{1b}[0m"),
        ("buy child", "bought for the children"),
        ("ключ", "КЛЮЧ"),
        ("to be", "To be, or not"),
    ] {
        let query = Query::new(question).unwrap();
        assert_eq!(
            query.found_in(&[text]).len(),
            query.terms.len(),
            "{question}"
        );
        assert_eq!(
            found(
                &[("", &["something else"]), ("", &[text])],
                &by_words(question, 9)
            ),
            [(1, 0)],
            "{question}"
        );
    }
    assert_eq!(found(&[("", &["I won't"])], &by_words("win", 9)), []);
    assert!(terms::IRREGULAR.is_sorted());
    assert!(Query::new(" ?! ").is_none());
}

#[test]
fn rare_words_neighbours_and_names_count() {
    let common: [(&str, &[&str]); 3] = [
        ("", &["the key is here"]),
        ("", &["the vault is here"]),
        ("", &["a key again"]),
    ];
    assert_eq!(found(&common, &by_words("key vault", 1)), [(1, 0)]);
    let talk = [
        "Good morning.",
        "Fine.",
        "Hm.",
        "Which port does billing use?",
        "8443.",
        "Thanks.",
        "Bye.",
    ];
    assert_eq!(
        found(&[("", &talk)], &by_words("billing port", 2)),
        [(0, 3), (0, 4)]
    );
    assert_eq!(
        found(
            &[("a.md", &["words"]), ("billing-notes.md", &["words"])],
            &by_words("billing", 9)
        ),
        [(1, 0)]
    );
    let one_each = Wanted {
        one_per_file: true,
        ..by_words("billing", 9)
    };
    assert_eq!(
        found(&[("", &talk), ("", &talk)], &one_each),
        [(0, 3), (1, 3)]
    );
}

#[test]
fn meaning_finds_what_has_no_word_in_common_and_not_everything() {
    let (digest, name) = (digest(&["one"], &[]), Name::default());
    let vectors = [[1.0, 0.0, 0.0], [0.0, 3.0, 4.0], [0.0; 3]].map(|vector| {
        let mut bytes = Vec::new();
        Vectors::append(&mut bytes, &vector);
        Vectors::from_bytes(&bytes, 1, 3).unwrap()
    });
    let candidates = vectors
        .each_ref()
        .map(|vectors| Candidate::new(&digest, Some(vectors), &name, 1.0));
    let wanted = Wanted {
        meaning: Some(Meaning::new(&[0.0, 0.0, 0.1])),
        ..by_words("other", 9)
    };
    let [only] = rank(&candidates, &wanted)[..] else {
        panic!("one is near")
    };
    assert_eq!(only.candidate, 1);
    assert!((only.similarity.unwrap() - 0.8).abs() < 0.01);
}

#[test]
fn a_short_message_outranks_a_long_one_that_repeats_its_words() {
    let mut long = ["Here is some more general advice on planning your work."; 12];
    long[4..7].fill("Before a sprint ends, review the work with your whole team.");
    let files: [(&str, &[&str]); 2] = [("", &long), ("", &["My sprint ends on Friday."])];
    assert_eq!(
        found(&files, &by_words("when does the sprint end", 1)),
        [(1, 0)]
    );
}

#[test]
fn only_passages_in_which_a_phrase_begins_are_found() {
    let text = [
        "A period of notice.",
        "The Notice-Periods of PostgreSQL servers",
        "end here. rotateKeys openVault",
        "更换密钥",
        "钥匙很密",
    ];
    for (question, expected) in [
        ("\"notice period\"", &[1][..]),
        ("servers „period of notice“", &[0]),
        ("“postgresql servers end”", &[1]),
        ("«rotate keys» \"a period\"", &[0, 2]),
        ("\"keys open\"", &[]),
        ("\"notice period\" \"absent\"", &[]),
        ("absent \"the\"", &[1]),
        ("「密钥」", &[3]),
    ] {
        let mut passages: Vec<_> = found(&[("", &text)], &by_words(question, 9))
            .iter()
            .map(|it| it.1)
            .collect();
        passages.sort_unstable();
        assert_eq!(passages, expected, "{question}");
    }
    for question in ["\"notice period", "a 24\" or 27\" screen", "\"\" notice"] {
        assert!(
            Query::new(question).unwrap().phrases().is_empty(),
            "{question}"
        );
    }
    let loose = Query::new("\"period of notice\"")
        .unwrap()
        .without_phrases();
    let terms = Vec::from_iter(loose.lookups().iter().map(|it| it.term));
    assert_eq!((loose.phrases(), terms), (vec![], loose.terms()));
}

#[test]
fn a_heading_defines_the_name_that_a_query_spells() {
    for (heading, question) in [
        (
            "impl<T: Fn() -> u8> Store for Vault<T> > pub(crate) fn open<K>(key: K)",
            "Vault::open",
        ),
        (
            "class Vault(Store) > def open(self)",
            "who calls vault.open()?",
        ),
        (
            "export class Vault extends Store > async open(key)",
            "Vault#open",
        ),
        ("func (v *Vault[T]) Open() error", "Vault.Open"),
        ("std::vector<Key> Vault::open(int tries)", "Vault::open"),
        (
            "static struct vault *vault_open(void)",
            "where is vault_open",
        ),
        ("pub const KEYS_MAX: usize = 3;", "KEYS_MAX"),
        ("type Vault struct", "struct Vault"),
    ] {
        let defined = definitions::defined_by(heading);
        assert!(!defined.is_empty(), "{heading}");
        assert_eq!(defined, definitions::sought_by(question), "{heading}");
    }
    assert_eq!(definitions::defined_by("impl Vault"), []);
    assert_eq!(definitions::sought_by("Open the vault."), []);
}

#[test]
fn a_bonus_or_a_vector_finds_a_file_unless_a_phrase_is_required() {
    let (digest, name, mut bytes) = (digest(&["one"], &[]), Name::default(), Vec::new());
    let vector = [1.0, -1.0, 2.0];
    Vectors::append(&mut bytes, &vector);
    let (vectors, meaning) = (
        Vectors::from_bytes(&bytes, 1, 3).unwrap(),
        Meaning::new(&vector),
    );
    assert!(meaning.best(&vectors) > 0.99);
    assert_eq!(meaning.signs(), [0b101, 0, 0, 0, 0, 0, 0, 0]);
    assert_eq!(vectors.signs(3), [meaning.signs()]);
    let candidates = [
        Candidate::new(&digest, Some(&vectors), &name, 1.0),
        Candidate::new(&digest, None, &name, 0.5).with_bonus(0.5),
    ];
    let ranked = |question| {
        rank(
            &candidates,
            &Wanted {
                meaning: Some(meaning.clone()),
                ..by_words(question, 9)
            },
        )
    };
    assert_eq!(ranked("other")[1].score, 0.25);
    assert_eq!(ranked("\"other\""), []);
}

/// Ranks texts, each with its cosine and its bonus. A bonus below 1 marks a fallback.
fn order(question: &str, texts: &[(&str, f32, f32)]) -> Vec<usize> {
    let (name, lookups) = (Name::default(), lookups(&by_words(question, 9)));
    let files = Vec::from_iter(texts.iter().map(|&(text, cosine, bonus)| {
        let mut bytes = Vec::new();
        Vectors::append(&mut bytes, &[cosine, cosine.acos().sin()]);
        (
            digest(&[text], &lookups),
            Vectors::from_bytes(&bytes, 1, 2),
            bonus,
        )
    }));
    let candidates = Vec::from_iter(files.iter().map(|(digest, vectors, bonus)| {
        Candidate::new(digest, vectors.as_ref(), &name, 1.0)
            .with_bonus(*bonus)
            .with_fallback(*bonus < 1.0)
    }));
    let wanted = Wanted {
        meaning: Some(Meaning::new(&[1.0, 0.0])),
        ..by_words(question, 9)
    };
    Vec::from_iter(rank(&candidates, &wanted).iter().map(|it| it.candidate))
}

#[test]
fn meaning_outranks_a_small_part_of_the_words() {
    let texts = [
        ("To be or not to be", -0.11, 0.0),
        ("my automobile's engine is dead", 0.56, 0.0),
    ];
    assert_eq!(order("the car will not start", &texts), [1, 0]);
    assert_eq!(order("not to be", &texts), [0, 1]);
}

#[test]
fn fallbacks_yield_to_matches_and_low_cosines_do_not_reorder_bonuses() {
    let texts = [("tea", 0.2, 0.5), ("lunch", 0.0, 0.6), ("rain", 0.0, 1.5)];
    assert_eq!(order("today", &texts[..2]), [1, 0]);
    assert_eq!(order("lunch today", &texts[..2]), [1]);
    assert_eq!(order("today", &texts), [2]);
}

/// If this test fails, indexes on disk no longer match queries, and their format must change.
#[test]
fn the_stored_form_does_not_change() {
    let mut builder = DigestBuilder::new(true);
    builder.passage(&mut Analyzer::default(), 1, &["rotateKeys bought", "Café"]);
    builder.defines("fn open()");
    let Sequence {
        terms,
        shapes,
        passages,
        length,
    } = builder.into_sequence();
    assert_eq!(
        terms,
        [
            0x20_6d64_9819,
            0x33_019b_9988,
            1,
            0xe6_6f0c_2af0,
            0xb3_c6b1_23ac,
            1,
            0x12_720f_fd9b,
            0x57_2909_3bd2,
            0x81_a955_c00a
        ]
    );
    assert_eq!((shapes, passages, length), (vec![2, 15], 1, 9));
    let (name, directories) = path_terms("cafe/keys.md");
    assert_eq!((name[0], directories[0]), (terms[4], terms[6]));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_best_few_are_the_beginning_of_all(passages in prop::collection::vec(string_regex("([a-e] |\\PC){0,12}").unwrap(), 0..300), limit in 0..9_usize) {
        let passages: Vec<&str> = passages.iter().map(String::as_str).collect();
        let lookups = lookups(&by_words("b c", limit));
        let files: Vec<_> = passages.chunks(70).map(|passages| (Name::of("b.txt", &lookups), digest(passages, &lookups))).collect();
        let all = found_in_digests(&files, &by_words("b c", 1_000));
        prop_assert_eq!(found_in_digests(&files, &by_words("b c", limit)), &all[..limit.min(all.len())]);
    }

    #[test]
    fn stored_positions_rank_like_the_text(passages in prop::collection::vec("([a-e] |bC ){0,150}", 0..6), question in "b( \"?[a-e]\"?){0,5}", damaged: Vec<u8>) {
        let (mut builders, mut analyzer) = (<[DigestBuilder; 2]>::default(), Analyzer::default());
        for builder in &mut builders {
            for (number, passage) in passages.iter().enumerate() {
                builder.passage(&mut analyzer, number / 4, &[passage, "d e"]);
                builder.defines("fn b()");
            }
        }
        let ([stored, whole], wanted) = (builders, by_words(&question, 9));
        let (sequence, lookups) = (stored.into_sequence(), lookups(&wanted));
        let mut places = HashMap::<u64, Vec<u32>>::new();
        let mut next = 0;
        for term in &sequence.terms {
            next += u32::from(term & Sequence::STEM == 0);
            places.entry(term & !Sequence::STEM).or_default().push(next - 1);
        }
        let positions = |term| Ok::<_, ()>(places.get(&term).cloned().unwrap_or_default());
        let ranked = |digest| rank(&[Candidate::new(&digest, None, &Name::default(), 1.0)], &wanted);
        let read = |shapes| Digest::from_positions(shapes, &lookups, positions).unwrap();
        prop_assert_eq!(ranked(read(&sequence.shapes)), ranked(whole.finish(&lookups)));
        prop_assert!(ranked(read(&damaged)).iter().all(|it| it.score.is_finite()));
    }
}
