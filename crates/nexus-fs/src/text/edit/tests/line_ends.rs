//! Tests how edits handle line endings and byte order marks.

use super::*;

/// Checks that the edit turns the text into `expected`.
#[track_caller]
fn check_becomes(text: &str, edit: Edit, expected: &str) {
    let attempt = apply(text, &[edit], 0.85).unwrap();
    assert_eq!(attempt.problem(), None);
    assert_eq!(attempt.text.as_deref(), Some(expected));
}

/// An edit preserves the file's line endings and indentation.
#[test]
fn line_ends_of_the_text_are_kept() {
    let text = "a\r\nb\r\nc\r\n";
    check(
        text,
        &[edit("b", "x")],
        "a\r\nx\r\nc\r\n",
        &[(Exact, 2, 2, 1)],
    );
    check(
        text,
        &[edit("a\nb\n", "x\ny\nz\n")],
        "x\r\ny\r\nz\r\nc\r\n",
        &[(Whitespace, 1, 2, 1)],
    );
    check(
        text,
        &[edit("\nb\n", "\nx\n")],
        "a\r\nx\r\nc\r\n",
        &[(Whitespace, 1, 2, 1)],
    );
    check(
        "a\nb\n",
        &[edit("a\r\nb\r\n", "x\r\ny\r\n")],
        "x\ny\n",
        &[(Whitespace, 1, 2, 1)],
    );
}

/// Lines that an edit adds get the same line endings as the surrounding lines.
#[test]
fn new_lines_end_as_the_lines_around() {
    let windows = "one\r\ntwo\r\nthree\r\n";
    check_becomes(
        windows,
        edit("two", "2a\n2b"),
        "one\r\n2a\r\n2b\r\nthree\r\n",
    );
    check_becomes(
        windows,
        edit("two\r\n", "2a\n2b\n"),
        "one\r\n2a\r\n2b\r\nthree\r\n",
    );
    check_becomes(
        windows,
        edit("three", "3\n\n4"),
        "one\r\ntwo\r\n3\r\n\r\n4\r\n",
    );
    check_becomes("one\r\ntwo", edit("two", "2a\n2b"), "one\r\n2a\r\n2b");
    check_becomes("one\r\ntwo", edit("two\n", "2a\n2b\n"), "one\r\n2a\r\n2b");
    check_becomes("one\ntwo\n", edit("two", "2a\r\n2b"), "one\n2a\n2b\n");
    check_becomes("one", edit("one", "1\r\n2"), "1\r\n2");
    check_becomes(windows, all("\n", ";\n"), "one;\r\ntwo;\r\nthree;\r\n");
    check_becomes("a\r\n\r\n\r\nb", edit("\n\n\n", "\n"), "a\r\nb");
}

/// In a file with mixed line ends each line keeps its own.
#[test]
fn mixed_line_ends_stay_mixed() {
    let mixed = "a\r\nb\nc\r\nd\n";
    check_becomes(mixed, edit("b", "b\nx"), "a\r\nb\nx\nc\r\nd\n");
    check_becomes(mixed, edit("c", "c\nx"), "a\r\nb\nc\r\nx\r\nd\n");
    check_becomes(mixed, edit("a\nb\nc\nd", "a\nb\nC\nd"), "a\r\nb\nC\r\nd\n");
    check_becomes(mixed, edit("b\nc\r\nd", "b\nC\r\nd"), "a\r\nb\nC\r\nd\n");
}

/// An edit that changes nothing but line ends does so.
#[test]
fn line_ends_can_be_changed() {
    check_becomes("a\r\nb\r\n", all("\r\n", "\n"), "a\nb\n");
    check_becomes("a\r\nb\r\n", all("\r", ""), "a\nb\n");
    check_becomes("a\nb\n", all("\n", "\r\n"), "a\r\nb\r\n");
    check_becomes("a\nb\n", edit("a\n", "a\r\n"), "a\r\nb\n");
}

/// An edit of the first line keeps a byte order mark before it.
#[test]
fn a_byte_order_mark_stays() {
    let text = "\u{feff}using  System;\r\nx\r\n";
    let expected = "\u{feff}using  Linq;\r\nx\r\n";
    check_becomes(text, edit("using  System;", "using  Linq;"), expected);
    check_becomes(text, edit("using System;\nx", "using Linq;\nx"), expected);
    check_becomes(text, edit("  using System;", "  using Linq;"), expected);
    check_becomes(text, edit("using System ;", "using Linq ;"), expected);
    check_becomes("\u{feff}a", edit("\u{feff}a", "a"), "a");
}
