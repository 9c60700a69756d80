//! Tests the three-way merge of lines.

use super::{Merged, as_text, merge_file, merge_lines};

/// Each case gives the base text, our version, their version and the result of the merge.
#[test]
fn lines_that_one_side_changed_are_taken_and_others_are_marked() {
    let clean = |text: &str| Merged::Clean(text.to_owned());
    let cases = [
        ("a\nb\nc\n", "A\nb\nc\n", "a\nb\nC\n", clean("A\nb\nC\n")),
        ("a\nb\n", "a\nb\n", "a\n", clean("a\n")),
        ("a\n", "a\nx\n", "a\nx\n", clean("a\nx\n")),
        (
            "a\nb\n",
            "a\nours\n",
            "a\ntheirs\n",
            Merged::Marked(
                "a\n<<<<<<< ours\nours\n||||||| original\nb\n=======\ntheirs\n>>>>>>> theirs\n"
                    .to_owned(),
            ),
        ),
    ];
    for (base, ours, theirs, merged) in cases {
        assert_eq!(merge_lines([base, ours, theirs], u64::MAX), Some(merged));
    }
}

/// Long texts with few differences are merged. If there are too many differences, no merge is
/// attempted.
#[test]
fn texts_that_differ_in_too_much_are_not_merged() {
    const LINES: usize = 2_000;
    const STEPS_MAX: u64 = 100_000;
    let text = |changed: std::ops::Range<usize>, word: &str| -> String {
        let lines = (0..LINES).map(|line| match changed.contains(&line) {
            true => format!("{word} {line}\n"),
            false => format!("{line}\n"),
        });
        lines.collect()
    };
    let base = text(0..0, "");
    // Each changed line counts as one deletion and one insertion, and each of those costs a step
    // per line of both texts.
    let most = STEPS_MAX as usize / (2 * LINES) / 2;
    let cases = [
        (0..1, LINES - 1..LINES, true),
        (0..most, LINES - most..LINES, true),
        (0..most + 1, LINES - 1..LINES, false),
        (0..1, LINES - most - 1..LINES, false),
        (0..LINES, 0..LINES, false),
    ];
    for (ours, theirs, expected) in cases {
        let (ours, theirs) = (text(ours, "ours"), text(theirs, "theirs"));
        let merged = merge_lines([&base, &ours, &theirs], STEPS_MAX);
        let clean = matches!(merged, Some(Merged::Clean(_)));
        assert_eq!(clean, expected);
        assert_eq!(merged.is_some(), expected);
    }
    // Nothing at all is compared at once.
    assert!(merge_lines(["", "", "x\n"], STEPS_MAX).is_some());
}

#[test]
fn a_text_is_utf_8_without_nul() {
    assert_eq!(as_text(b"a\xc3\xa9"), Some("a\u{e9}".to_owned()));
    assert_eq!(as_text(b"a\0b"), None);
    assert_eq!(as_text(b"\xff"), None);
}

/// Each side adds one line, far from the other's. The merge is a conflict if the lines share a key.
#[test]
fn a_merge_that_repeats_a_key_is_a_conflict() {
    let json = "{\n@1\"a\": [1, -2, 0.5, null, true],\n\"b\": \"\",\n@2\"c\": {}\n}";
    let yaml = "kind: !Ref x\n---\ntop:\n@1  a: &a {x: 1}\n  b:\n    <<: *a\n    x: 2\n@2  c: 3\n";
    let toml = "[top]\n@1a = 1\nb = 2\n@2c = 3\n";
    for (path, form, line) in [
        ("/d.yaml/package.json", json, "\"KEY\": 1,\n"),
        ("/.prettierrc", &format!("\u{feff}{json}"), "\"KEY\": 1,\n"),
        ("/flake.lock", json, "\"KEY\": 1,\n"),
        ("/ci.YML", yaml, "  KEY: 1\n"),
        ("/Cargo.toml", toml, "KEY = 1\n"),
        ("/Cargo.lock", toml, "KEY = 1\n"),
    ] {
        let text = |one: &str, two: &str| form.replace("@1", one).replace("@2", two);
        let (one, two) = (line.replace("KEY", "one"), line.replace("KEY", "two"));
        let merge = |other: &str| {
            let texts = [&*text("", ""), &text(&one, ""), &text("", other)];
            merge_file(path, texts, u64::MAX).unwrap()
        };
        assert_eq!(merge(&two), Merged::Clean(text(&one, &two)), "{path}");
        assert!(matches!(merge(&one), Merged::Marked(_)), "{path}");
    }
}

#[test]
fn a_merge_that_breaks_the_syntax_marks_all_changed_lines() {
    let base = "z: 0\na: &a 1\nb: 2\nc: 3\nd: 4\n";
    let [ours, theirs] = [base.replace("&a ", ""), base.replace('3', "*a")];
    let marked = "z: 0\n<<<<<<< ours\na: 1\nb: 2\nc: 3\n||||||| original\na: &a 1\nb: 2\nc: 3\n\
                  =======\na: &a 1\nb: 2\nc: *a\n>>>>>>> theirs\nd: 4\n";
    let merge = |path| merge_file(path, [base, &ours, &theirs], u64::MAX).unwrap();
    assert_eq!(merge("/f.yaml"), Merged::Marked(marked.to_owned()));
    assert!(matches!(merge("/f.txt"), Merged::Clean(_)));
}

#[test]
fn a_document_that_was_invalid_before_is_merged_by_lines() {
    let texts = ["{\n1\n-\n2\n", "{\nx\n-\n2\n", "{\n1\n-\ny\n"];
    let merged = Merged::Clean("{\nx\n-\ny\n".to_owned());
    assert_eq!(merge_file("/f.json", texts, u64::MAX), Some(merged));
}
