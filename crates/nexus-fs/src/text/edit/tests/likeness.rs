//! Tests which differences a fuzzy match tolerates and which it always rejects.

use super::*;
use proptest::collection::vec;

/// Checks that replacing `old` with `new` succeeds and turns the text into `expected`.
#[track_caller]
fn check_done(text: &str, old: &str, new: &str, expected: &str) -> EditMatch {
    let attempt = apply(text, &[edit(old, new)], 0.85).unwrap();
    assert_eq!(attempt.problem(), None, "{old:?} in {text:?}");
    assert_eq!(attempt.text.as_deref(), Some(expected));
    attempt.matches[0].clone()
}

/// Checks that an edit of `old` is rejected at every threshold, with a message that contains `why`.
#[track_caller]
fn check_never(text: &str, old: &str, why: &str) {
    for threshold in [0.0, 0.85, 1.0] {
        check_refused(text, &[edit(old, "something new")], threshold, why);
    }
}

/// An edit never matches a passage that has a different number, version or address.
#[test]
fn another_number_is_never_forgiven() {
    check_never(
        "port = 8081\n",
        "port = 8080",
        "`8081` where the edit has `8080`",
    );
    check_never(
        "version = \"1.4.0\"\n",
        "version = \"1.3.0\"",
        "`4` where the edit has `3`",
    );
    check_never(
        "allow 10.0.0.5;\n",
        "allow 10.0.0.6;",
        "`5` where the edit has `6`",
    );
    check_never(
        "the limit is 1,000 bytes for each of the many files\n",
        "the limit is 1,001 bytes for each of the many files",
        "`000` where the edit has `001`",
    );
    check_never(
        "timeout = 30\n",
        "timeout = 3",
        "`30` where the edit has `3`",
    );
    check_never("v1.25\n", "v1.2", "`25` where the edit has `2`");
    check_never(
        "x = 0x1f;\n",
        "x = 0x1e;",
        "`0x1f` where the edit has `0x1e`",
    );
    check_never("a = 1.5\n", "a = 15", "closest is line 1: `a = 1.5`");
}

/// An edit never takes a passage in which a name is another one, even by one letter.
#[test]
fn another_name_is_never_forgiven() {
    let long = "let total = compute_the_whole_sum_of_all(items, user_ids);\n";
    check_never(
        long,
        "let total = compute_the_whole_sum_of_all(items, user_id);",
        "`user_ids` where the edit has `user_id`",
    );
    check_never(
        "for i in range(count):\n",
        "for j in range(count):",
        "`i` where the edit has `j`",
    );
    check_never(
        "debug = True\n",
        "debug = False",
        "`True` where the edit has `False`",
    );
    check_never(
        "x.length = receive;\n",
        "x.lenght = receive;",
        "`length` where the edit has `lenght`",
    );
    check_never(
        "use std::collections::HashMap;\n",
        "use std::collections::HashSet;",
        "`HashMap`",
    );
    check_never(
        "Path(\"/var/lib/data\")\n",
        "Path(\"/var/lib/date\")",
        "`data` where the edit has `date`",
    );
    check_never("x = a + 1;\n", "x = a\n", "matches nothing");
    check_never(
        "y + x = \u{2018}a\u{2019}\n",
        "\nx = 'a'",
        "matches nothing",
    );
    check_never("cp /a/b /c\n", "cp /a/b/c", "closest is line 1");
}

/// An edit never takes a passage with another operator or flag.
#[test]
fn another_operator_is_never_forgiven() {
    check_never(
        "if admin and active:\n",
        "if admin or active:",
        "`and` where the edit has `or`",
    );
    check_never("if ready {\n", "if !ready {", "doesn't have `!`");
    check_never("if a <= b {\n", "if a < b {", "`=`, which the edit lacks");
    check_never("x == 1\n", "x = = 1", "closest is line 1");
    check_never("a -b\n", "a - b", "doesn't have \" \"");
    check_never("ls -la /tmp\n", "ls -l /tmp", "`la` where the edit has `l`");
    check_never(
        "curl --insecure x\n",
        "curl --secure x",
        "`insecure` where the edit has `secure`",
    );
    check_never(
        ".a.b { color: red }\n",
        ".a .b { color: red }",
        "line 1 doesn't have \" \"",
    );
}

/// An edit never takes a sentence that says something else.
#[test]
fn another_word_is_never_forgiven() {
    let sentence = |word: &str| {
        format!("The server must {word} restart while the others are writing to the disk.")
    };
    check_never(
        &sentence("not"),
        &sentence("now"),
        "`not` where the edit has `now`",
    );
    check_never(
        &sentence("never"),
        &sentence("ever"),
        "`never` where the edit has `ever`",
    );
    let contract = "// Ask the others to sign the contract before they start.";
    check_never(
        contract,
        &contract.replace("contract", "contact"),
        "`contract` where the edit has `contact`",
    );
    check_never(
        "Do it and the rest.",
        "Do it or the rest.",
        "`and` where the edit has `or`",
    );
}

/// An edit never takes a literal with other content, be it by a blank.
#[test]
fn another_literal_is_never_forgiven() {
    check_never(
        "print(\"a  b\")\n",
        "print(\"a b\")",
        "line 1 has \"  \" where the edit has \" \"",
    );
    check_never(
        "print('a,b', c)\n",
        "print('a, b', c)",
        "doesn't have \" \"",
    );
    check_never("print(\"\", c)\n", "print(\" \", c)", "doesn't have \" \"");
    let message = "fail(\"the client did not receive all of the answer\")\n";
    check_never(
        message,
        &message.replace("receive", "recieve"),
        "`receive` where the edit has `recieve`",
    );
}

/// White space, the forms of quotes and dashes, and typing errors in sentences are forgiven, and
/// stay as the file has them.
#[test]
fn what_is_forgiven_stays_as_the_file_has_it() {
    let found = check_done(
        "say(\u{201c}it\u{2019}s\u{201d}, 1)\n",
        "say(\"it's\", 1)",
        "say(\"it's\", 2)",
        "say(\u{201c}it\u{2019}s\u{201d}, 2)\n",
    );
    assert_eq!((found.strategy, found.similarity), (Fuzzy, 1.0));
    check_done(
        "a \u{2013} b \u{2026}\n",
        "a - b ...",
        "a - c ...",
        "a \u{2013} c \u{2026}\n",
    );
    check_done("a - b ...\n", "a \u{2014} b\u{a0}\u{2026}", "c", "c\n");
    check_done("f(a,b)\n", "f(a, b)", "g(a, b)", "g(a,b)\n");
    check_done("x=1\n", "x = 1", "x = 2", "x=2\n");
    check_done("a\n\n\tb\n", "a\n    b", "a\n    c", "a\n\n\tc\n");
    check_done("a  \nb\n", "a\nb", "a\nc", "a  \nc\n");
    check_done("a\n\nb\n", "a\nb", "a\nx\nb", "a\n\nx\nb\n");
    check_done("a\nb\n", "a\n\n\nb", "a\n\n\nc", "a\nc\n");
}

/// A typing error in a sentence is forgiven, and the answer says so.
#[test]
fn a_typing_error_in_a_sentence_is_forgiven_and_told() {
    let text = "fn f() {\n    // Returns what the others will receive.\n    1\n}\n";
    let quote = "    // Returns what the others will recieve.\n    1\n";
    let found = check_done(
        text,
        quote,
        &quote.replace('1', "2"),
        &text.replace('1', "2"),
    );
    let told = Difference {
        line: 2,
        quoted: "recieve".into(),
        found: "receive".into(),
    };
    assert_eq!((found.strategy, found.differences), (Fuzzy, vec![told]));
    assert!(found.similarity > 0.9 && found.similarity < 1.0);
    check_done(text, &text.replace("will receive", "will recieve"), "", "");
    check_refused(
        text,
        &[edit(quote, "")],
        0.99,
        "`receive` where the edit has `recieve`",
    );
}

/// A word that is a name in the program is no typing error in its comments either.
#[test]
fn a_name_is_no_typing_error() {
    let text = "// Returns the length of what the others have.\nlet length = 1;\n";
    let quote = "// Returns the lenght of what the others have.";
    check_never(text, quote, "`length` where the edit has `lenght`");
}

/// Line numbers that were copied along with a passage are forgiven.
#[test]
fn line_numbers_copied_along_are_forgiven() {
    let text = "a = 1\nif b:\n    c = 2\n";
    let done = "a = 1\nif b:\n    c = 3\n";
    let found = check_done(
        text,
        "     2\tif b:\n     3\t    c = 2",
        "     2\tif b:\n     3\t    c = 3",
        done,
    );
    assert_eq!(
        (found.line_start, found.line_end, found.strategy),
        (2, 3, Fuzzy)
    );
    assert_eq!(found.differences[0].quoted, "     2\t");
    check_done(text, "2: if b:\n3:     c = 2\n", "if b:\n    c = 3\n", done);
    check_done(
        text,
        "12 | if b:\n13 |     c = 2",
        "12 | if b:\n13 |     c = 3",
        done,
    );
    check_done(text, "3\u{2192}    c = 2", "    c = 3", done);
    check_never(
        text,
        "4\u{2192}    c = 2",
        "quote the lines without their numbers",
    );
    check_never("4 pears\n", "3\tpears", "`4` where the edit has `3`");
    check_never(text, "2\tif b:\n4\t    c = 2", "matches nothing");
}

/// Who sends an edit twice is told that it seems to be applied.
#[test]
fn an_edit_that_was_applied_is_told_so() {
    let found = check_refused(
        "a\nport = 8081\n",
        &[edit("port = 8080", "port = 8081")],
        0.85,
        "applied already: its new text is at line 2",
    );
    assert_eq!(found.already_at, Some(2));
    let other = check_refused(
        "a\nport = 8081\n",
        &[edit("port = 8080", "port = 80")],
        0.85,
        "matches nothing; closest",
    );
    assert_eq!(other.already_at, None);
}

/// A refusal shows the closest passage and what differs, or what is wrong with the quote.
#[test]
fn a_refusal_says_how_to_quote_rightly() {
    let text = "one\nfn f(a: u8) {\n    a + 1;\n    b();\n}\n";
    let quote = "fn f(a: u16) {\n    a + 2;\n    b();\n}";
    let found = check_refused(
        text,
        &[edit(quote, "x")],
        0.85,
        "closest are lines 2 to 5; line 2 has `u8` where the edit has `u16`; line 3 has `1` where \
         the edit has `2`; read the file again",
    );
    assert_eq!(
        found.original_text,
        "fn f(a: u8) {\n    a + 1;\n    b();\n}"
    );
    let typeset = edit("say(\u{201c}a\u{201d}, 1)", "x");
    let found = check_refused(
        "say(\"a\", 2)",
        &[typeset],
        0.85,
        "`2` where the edit has `1`",
    );
    assert_eq!(found.differences.len(), 1);
    let left_out = edit("fn f(a: u8) {\n    // ... existing code ...\n}", "x");
    check_refused(text, &[left_out], 0.85, "an ellipsis cannot stand in");
    let accent = edit("caf\u{e9} au lait", "x");
    check_refused(
        "cafe\u{301} au lait",
        &[accent],
        0.85,
        "\"cafe\\u{301}\" where the edit has `caf\u{e9}`",
    );
}

/// What a token of a text may be quoted as, and whether that is forgiven.
const FORMS: [(&str, &str, bool); 12] = [
    ("\u{201c}", "\"", true),
    ("\u{2019}", "'", true),
    ("\u{2013}", "-", true),
    ("...", "\u{2026}", true),
    ("8081", "8080", false),
    ("user_ids", "user_id", false),
    ("and", "or", false),
    ("not", "now", false),
    ("True", "False", false),
    ("receive", "recieve", false),
    ("<", ">", false),
    ("x", "X", false),
];

/// A text without white space, its signs as keyboards have them.
fn bare(text: &str) -> String {
    let text = text.replace('\u{2026}', "...").replace('\u{2013}', "-");
    let text = text
        .replace(['\u{201c}', '\u{201d}'], "\"")
        .replace('\u{2019}', "'");
    text.split_whitespace().collect()
}

/// A program with a sentence on its second line.
const PROGRAM: &str = "fn total(items: &[u64], limit: u64) -> u64 {
    // Returns the length of what the others should receive, but not more than the limit.
    items.iter().sum::<u64>().min(limit + 10)
}
";

proptest! {
    /// One letter that is another one is forgiven in a long word of a sentence, and nowhere else.
    #[test]
    fn another_letter_is_forgiven_in_sentences_only(at in 0..PROGRAM.len() - 2, other in "[a-z0-9 =!<.\n-]") {
        let mut quote = PROGRAM.to_owned();
        quote.replace_range(at..=at, &other);
        prop_assume!(!quote.trim().is_empty());
        let attempt = apply(PROGRAM, &[edit(&quote, "")], 0.5).unwrap();
        let differences = &attempt.matches[0].differences;
        if attempt.text.is_some() {
            prop_assert_eq!(attempt.text.as_deref(), Some(""));
            for Difference { line, quoted, found } in differences {
                let is_word = |text: &str| text.len() > 4 && text.chars().all(char::is_alphabetic);
                let is_blank = quoted.trim().is_empty() && found.trim().is_empty();
                prop_assert!(is_blank || (*line == 2 && is_word(quoted) && is_word(found)));
            }
        } else {
            prop_assert!(!differences.is_empty());
        }
    }

    /// Whatever an edit takes for the passage it quotes differs from it in nothing but white space
    /// and the forms of signs, and nothing else in the file changes.
    #[test]
    fn an_edit_takes_no_other_passage(
        lines in vec(vec((0..FORMS.len(), " |  |\t", any::<bool>()), 1..6), 1..6),
        left_out in (0..3_usize, 0..3_usize),
        ends in "\n?",
        threshold in 0.0..1.0,
    ) {
        let (mut text, mut quoted) = (String::new(), Vec::new());
        for line in lines {
            for (form, blank, is_changed) in line {
                let (written, other, forgiven) = FORMS[form];
                text.extend([written, blank.as_str()]);
                let other = if is_changed { other } else { written };
                quoted.push((other, " ", forgiven || !is_changed));
            }
            text.push('\n');
            quoted.last_mut().expect("a line has a word").1 = "\n";
        }
        let first = left_out.0.min(quoted.len() - 1);
        let last = (quoted.len() - left_out.1.min(quoted.len())).max(first + 1);
        let quoted = &quoted[first..last];
        let mut old: String = quoted.iter().flat_map(|(word, gap, _)| [*word, *gap]).collect();
        old.truncate(old.trim_end().len());
        old.push_str(&ends);
        let attempt = apply(&text, &[all(&old, "NEW")], threshold).unwrap();
        let found = &attempt.matches[0];
        if let Some(done) = &attempt.text {
            prop_assert_eq!(bare(&found.original_text), bare(&old));
            prop_assert!(!old.ends_with('\n') || found.original_text.ends_with('\n'));
            let left = bare(done).replace("NEW", &bare(&old));
            prop_assert_eq!(left, bare(&text));
        } else if left_out == (0, 0) && !bare(&old).contains(['"', '\'']) {
            // Between quotes a blank counts.
            prop_assert!(quoted.iter().any(|(_, _, forgiven)| !forgiven), "{:?} in {:?}", old, text);
        }
    }
}
