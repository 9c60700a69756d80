//! Recognises typing errors in prose, so that a fuzzy match can tolerate them.
//!
//! Two strings that differ by one letter are usually different words, such as `contact` and
//! `contract`, or `user_id` and `user_ids`. A difference counts as a typing error only if it can be
//! nothing else: one of the words in [`WORDS`], with a single mistake between its first and last
//! letters.

use std::sync::LazyLock;

use memchr::memmem;
use nexus_kernel::Result;

use super::tokens::is_wordy;
use super::work::{Work, cost};

/// A sorted list of common English words that no single typing error turns into another English
/// word.
const WORDS: &str = include_str!("typing/words.txt");
/// The shortest listed word has six letters, and one of them may be missing.
const LETTERS_MIN: usize = 5;
/// The minimum length, in words, of the prose that contains a typing error.
const WORDS_AROUND: usize = 5;
/// How far to search for those words, in bytes in each direction.
const AROUND_BYTES: usize = 300;
/// Words that are common in sentences and are not keywords of programming languages.
const OF_SENTENCES: [&str; 20] = [
    "an", "are", "be", "because", "been", "has", "have", "its", "must", "of", "should", "that",
    "the", "these", "they", "was", "we", "which", "will", "would",
];

/// Returns whether a word could contain a typing error: it is long enough, consists of letters, and
/// is lower case after the first letter.
pub(super) fn may_have_typo(word: &str) -> bool {
    word.len() >= LETTERS_MIN
        && word.bytes().all(|byte| byte.is_ascii_alphabetic())
        && word.bytes().skip(1).all(|byte| byte.is_ascii_lowercase())
}

/// Returns the number of letters changed by the typing error that turns one word into the other, or
/// `None` if they may be different words.
pub(super) fn slip(a: &str, b: &str) -> Option<u32> {
    let letters = slipped_letters(a.as_bytes(), b.as_bytes())?;
    (is_listed(a) || is_listed(b)).then_some(letters)
}

fn is_listed(word: &str) -> bool {
    static LISTED: LazyLock<Vec<&str>> = LazyLock::new(|| WORDS.split_ascii_whitespace().collect());
    let word = word.to_ascii_lowercase();
    LISTED.binary_search(&word.as_str()).is_ok()
}

/// Returns the number of letters changed by one swap of adjacent letters, one extra or missing
/// letter, or one wrong vowel. The first and last letters must be equal.
fn slipped_letters(a: &[u8], b: &[u8]) -> Option<u32> {
    let (&[first, ref a @ .., last], &[other_first, ref b @ .., other_last]) = (a, b) else {
        return None;
    };
    if (first, last) != (other_first, other_last) {
        return None;
    }
    let same = |(a, b): &(&u8, &u8)| a == b;
    let prefix = a.iter().zip(b).take_while(same).count();
    let (a, b) = (&a[prefix..], &b[prefix..]);
    let suffix = a.iter().rev().zip(b.iter().rev()).take_while(same).count();
    match (&a[..a.len() - suffix], &b[..b.len() - suffix]) {
        ([_], []) | ([], [_]) => Some(1),
        ([x], [y]) if is_vowel(*x) && is_vowel(*y) => Some(1),
        ([w, x], [y, z]) if (w, x) == (z, y) => Some(2),
        _ => None,
    }
}

fn is_vowel(letter: u8) -> bool {
    b"aeiouy".contains(&letter)
}

/// Returns whether the word at `at` is part of a sentence.
pub(super) fn is_in_running_text(text: &str, at: usize) -> bool {
    let before = &text[text.floor_char_boundary(at.saturating_sub(AROUND_BYTES))..at];
    let after = &text[at..text.floor_char_boundary(at + AROUND_BYTES)];
    let before = before.rsplit('\n').next().unwrap_or_default();
    let after = after.split('\n').next().unwrap_or_default();
    let begun = before.len() - before.trim_end_matches(|c: char| !c.is_whitespace()).len();
    let (before, begun) = before.split_at(before.len() - begun);
    let here = after.split(char::is_whitespace).next().unwrap_or_default();
    let Some(word) = sentence_word(&format!("{begun}{here}")).map(str::to_owned) else {
        return false;
    };
    let rest = &after[here.len()..];
    let earlier = before.split_whitespace().rev().map_while(sentence_word);
    let later = rest.split_whitespace().map_while(sentence_word);
    let words: Vec<&str> = earlier.chain(later).chain([word.as_str()]).collect();
    words.len() >= WORDS_AROUND && words.iter().any(|word| OF_SENTENCES.contains(word))
}

/// Returns a word without its surrounding punctuation, if it looks like a word of a sentence.
fn sentence_word(written: &str) -> Option<&str> {
    let word = written
        .trim_start_matches(['(', '"', '\'', '\u{201c}', '\u{2018}'])
        .trim_end_matches([
            ',', '.', ';', ':', '?', '!', ')', '"', '\'', '\u{201d}', '\u{2019}',
        ]);
    let mut letters = word.chars();
    let begins = letters.next().is_some_and(char::is_alphabetic);
    let goes_on = letters.all(|c| c.is_lowercase() || matches!(c, '-' | '\'' | '\u{2019}'));
    (begins && goes_on).then_some(word)
}

/// Returns whether a word occurs anywhere in the text outside a sentence, as an identifier in a
/// program does.
pub(super) fn is_a_name(text: &str, word: &str, work: &mut Work) -> Result<bool> {
    work.spend(text.len(), cost::EXACT)?;
    for at in memmem::find_iter(text.as_bytes(), word) {
        let (before, after) = (&text[..at], &text[at + word.len()..]);
        let whole = !before.ends_with(is_wordy) && !after.starts_with(is_wordy);
        work.spend(1, cost::SENTENCE)?;
        if whole && !is_in_running_text(text, at) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slip_inside_of_a_word_like_no_other_is_a_typing_error() {
        for (a, b, letters) in [
            ("receive", "recieve", 2),
            ("occured", "occurred", 1),
            ("separate", "seperate", 1),
            ("Retruns", "Returns", 2),
        ] {
            assert_eq!(slip(a, b), Some(letters), "{a} {b}");
            assert_eq!(slip(b, a), Some(letters), "{b} {a}");
        }
    }

    #[test]
    fn what_may_be_two_words_is_no_typing_error() {
        for (a, b) in [
            ("contact", "contract"),
            ("complaint", "compliant"),
            ("function", "functions"),
            ("returned", "retuned"),
            ("message", "massage"),
            ("request", "reqwest"),
            ("Receive", "receive"),
            ("received", "recieves"),
            ("now", "not"),
            ("and", "adn"),
            ("length2", "lenght2"),
        ] {
            assert_eq!(slip(a, b), None, "{a} {b}");
        }
    }

    #[test]
    fn sentences_are_told_from_programs() {
        #[track_caller]
        fn check(text: &str, word: &str, expected: bool) {
            let at = text.find(word).unwrap();
            assert_eq!(is_in_running_text(text, at), expected, "{text}");
        }
        check("// Returns the (total) price of all items.", "total", true);
        check(
            "It doesn't receive what \u{201c}the others\u{201d} have.\nx",
            "receive",
            true,
        );
        check("// the length", "length", false);
        check(
            "the length: a.length of the longest of all",
            "a.length",
            false,
        );
        check(
            "select length from users where name in others",
            "length",
            false,
        );
        check("the_length of the list that is longest", "length", false);
    }

    #[test]
    fn the_words_are_sorted_and_lower_case() {
        let words: Vec<_> = WORDS.split_ascii_whitespace().collect();
        assert!(words.is_sorted() && words.len() == 2_000);
        assert!(
            words
                .iter()
                .all(|word| word.len() > 5 && word.bytes().all(|b| b.is_ascii_lowercase()))
        );
    }
}
