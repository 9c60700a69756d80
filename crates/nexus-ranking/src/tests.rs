//! Tests the matching and ranking of passages.

use proptest::prelude::*;

use super::*;

fn digest(passages: &[&str]) -> Digest {
    let (mut builder, mut analyzer) = (DigestBuilder::default(), Analyzer::default());
    for passage in passages {
        builder.passage(&mut analyzer, 0, &[passage]);
    }
    builder.finish()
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
    let files: Vec<_> = files
        .iter()
        .map(|(name, passages)| (Name::of(name), digest(passages)))
        .collect();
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
        ("postgresql", "PostgreSQL"),
        ("密钥", "我们每年更换密钥。"),
        ("กุญแจ", "เปลี่ยนกุญแจทุกปี"),
        ("lodz orsted", "Łódź and Ørsted"),
        ("محمد", "مُحَمَّد"),
        ("회의", "\u{1112}\u{116c}\u{110b}\u{1174}"),
        ("indemnification", "indemni-\nfication"),
        ("hyphen error", "hy\u{ad}phen \u{1b}[1;31merror\u{1b}[0m"),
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
    let (digest, name) = (digest(&["one"]), Name::default());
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

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(18), cases: 32, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_best_few_are_the_beginning_of_all(passages in prop::collection::vec("([a-e] |\\PC){0,12}", 0..300), limit in 0..9_usize) {
        let passages: Vec<&str> = passages.iter().map(String::as_str).collect();
        let files: Vec<_> = passages.chunks(70).map(|passages| ("b.txt", passages)).collect();
        let all = found(&files, &by_words("b c", 1_000));
        prop_assert_eq!(found(&files, &by_words("b c", limit)), &all[..limit.min(all.len())]);
    }
}
