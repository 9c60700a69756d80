//! Splits text into words and normalises them into search terms, by folding case, removing accents
//! and stemming as English.

use std::borrow::Cow;

use rust_stemmers::{Algorithm, Stemmer};
use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::is_combining_mark;

/// Longer words are treated as data, and are not normalised.
const WORD_BYTES_MAX: usize = 64;
const REMEMBERED: usize = 1 << 16;
/// Common English forms that the stemmer does not reduce, with their base forms, sorted. A question
/// asks what somebody did "buy", and the answer says "bought".
#[rustfmt::skip]
pub(crate) const IRREGULAR: &[(&str, &str)] = &[
    ("ate", "eat"), ("became", "become"), ("began", "begin"), ("begun", "begin"), ("bought", "buy"),
    ("broke", "break"), ("broken", "break"), ("brought", "bring"), ("built", "build"),
    ("came", "come"), ("caught", "catch"), ("children", "child"), ("chose", "choose"),
    ("chosen", "choose"), ("dealt", "deal"), ("drank", "drink"), ("drawn", "draw"),
    ("drew", "draw"), ("driven", "drive"), ("drove", "drive"), ("eaten", "eat"), ("fallen", "fall"),
    ("feet", "foot"), ("fell", "fall"), ("felt", "feel"), ("flew", "fly"), ("flown", "fly"),
    ("forgot", "forget"), ("forgotten", "forget"), ("fought", "fight"), ("found", "find"),
    ("froze", "freeze"), ("frozen", "freeze"), ("gave", "give"), ("given", "give"), ("goes", "go"),
    ("gone", "go"), ("got", "get"), ("gotten", "get"), ("grew", "grow"), ("grown", "grow"),
    ("heard", "hear"), ("held", "hold"), ("hid", "hide"), ("hidden", "hide"), ("hung", "hang"),
    ("kept", "keep"), ("knew", "know"), ("known", "know"), ("learnt", "learn"), ("lent", "lend"),
    ("lost", "lose"), ("made", "make"), ("meant", "mean"), ("men", "man"), ("met", "meet"),
    ("mice", "mouse"), ("paid", "pay"), ("ran", "run"), ("ridden", "ride"), ("rode", "ride"),
    ("said", "say"), ("sang", "sing"), ("saw", "see"), ("seen", "see"), ("sent", "send"),
    ("shown", "show"), ("slept", "sleep"), ("sold", "sell"), ("sought", "seek"), ("spent", "spend"),
    ("spoke", "speak"), ("spoken", "speak"), ("stole", "steal"), ("stolen", "steal"),
    ("stood", "stand"), ("sung", "sing"), ("swam", "swim"), ("taken", "take"), ("taught", "teach"),
    ("teeth", "tooth"), ("threw", "throw"), ("thrown", "throw"), ("told", "tell"), ("took", "take"),
    ("understood", "understand"), ("went", "go"), ("woke", "wake"), ("women", "woman"),
    ("wore", "wear"), ("worn", "wear"), ("written", "write"), ("wrote", "write"),
];

/// A normalised word, represented by 40 bits of its hash. Indexes store terms, so a change to
/// how they are computed requires a new index format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Term(pub(crate) u64);

impl Term {
    const BITS: u32 = 40;

    pub(crate) fn of(word: &str) -> Self {
        Self(hash(word) >> (64 - Self::BITS))
    }
}

/// How a term relates to the text that it comes from.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Role {
    /// A whole word, or a character of a script without spaces. Phrases consist of these.
    Word,
    /// The first part of a word such as `rotateKeys`.
    FirstPart,
    /// A later part of such a word, or a pair of characters.
    Extra,
}

/// FNV-1a, followed by a mixing step that improves the high bits.
fn hash(word: &str) -> u64 {
    let hash = word.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    (hash ^ hash >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Converts texts into terms. It caches the terms of recent words, and stores only hashes of the
/// words.
pub struct Analyzer(Box<[(u64, Term)]>);

impl Default for Analyzer {
    fn default() -> Self {
        Self(vec![Default::default(); REMEMBERED].into())
    }
}

impl Analyzer {
    pub(crate) fn terms(&mut self, text: &str, mut take: impl FnMut(Term, Role)) {
        words(&as_read(text), |word, role| {
            let hash = hash(word);
            let known = &mut self.0[(hash >> 32) as usize % REMEMBERED];
            if known.0 != hash {
                *known = (hash, term(word));
            }
            take(known.1, role);
        });
    }
}

/// Returns the terms of a text, in order.
pub(crate) fn terms_of(text: &str) -> Vec<Term> {
    let mut terms = Vec::new();
    words(&as_read(text), |word, _| terms.push(term(word)));
    terms
}

/// Undoes what splits a word in the bytes but not for a reader: soft hyphens, hyphens at the end of
/// a line, terminal colour codes, and Korean in the decomposed form that macOS uses.
pub(crate) fn as_read(text: &str) -> Cow<'_, str> {
    // As a fast path, look for the first bytes of those sequences.
    if !text
        .bytes()
        .fold(false, |any, byte| any | matches!(byte, 0x1b | 0xc2 | 0xe1))
        && !text.contains("-\n")
        && grouped_numbers(text).next().is_none()
    {
        return text.into();
    }
    let mut pieces = text.split("\u{1b}[");
    let plain = pieces.next().into_iter().chain(pieces.map(|piece| {
        piece
            .split_once('m')
            .filter(|(code, _)| code.len() < 24)
            .map_or(piece, |(_, rest)| rest)
    }));
    let mut read: String = plain
        .flat_map(str::chars)
        .filter(|character| *character != '\u{ad}')
        .nfc()
        .collect();
    // Append the joined word and keep its parts too, because the hyphen may be intentional.
    let joined = text.match_indices("-\n").map(|(at, _)| {
        let before = text[..at]
            .rsplit(|it: char| !it.is_alphabetic())
            .next()
            .unwrap_or_default();
        format!(
            " {before}{}",
            text[at + 2..]
                .trim_start()
                .split(|it: char| !it.is_alphabetic())
                .next()
                .unwrap_or_default()
        )
    });
    read.extend(joined);
    read.extend(grouped_numbers(text).map(|it| format!(" {}", it.replace(',', ""))));
    read.into()
}

/// Finds numbers such as `2,000`, which spreadsheets show and people type as `2000`.
fn grouped_numbers(text: &str) -> impl Iterator<Item = &str> {
    let runs = text
        .as_bytes()
        .split(|it| !it.is_ascii_digit() && *it != b',');
    let runs = runs.filter(|it| it.len() > 4).flat_map(str::from_utf8);
    runs.map(|it| it.trim_matches(',')).filter(|it| {
        it.split_once(',').is_some_and(|(first, rest)| {
            first.len() <= 3 && rest.split(',').all(|group| group.len() == 3)
        })
    })
}

pub(crate) fn term(word: &str) -> Term {
    if word.len() > WORD_BYTES_MAX {
        return Term::of(word);
    }
    // This includes the vowel marks of Hebrew and Arabic, which are usually omitted in writing.
    let is_accent = |character: &char| matches!(*character as u32, 0x300..=0x36f | 0x591..=0x5c7 | 0x640 | 0x64b..=0x65f);
    let mut plain = String::with_capacity(word.len());
    for character in word
        .nfkd()
        .filter(|it| !is_accent(it))
        .flat_map(char::to_lowercase)
    {
        match character {
            'ß' => plain.push_str("ss"),
            'ς' => plain.push('σ'),
            'ı' => plain.push('i'),
            'ł' => plain.push('l'),
            'ø' => plain.push('o'),
            'đ' => plain.push('d'),
            'æ' => plain.push_str("ae"),
            'œ' => plain.push_str("oe"),
            other => plain.push(other),
        }
    }
    let irregular = IRREGULAR.binary_search_by_key(&plain.as_str(), |(form, _)| form);
    let base = irregular.map_or(plain.as_str(), |at| IRREGULAR[at].1);
    Term::of(&Stemmer::create(Algorithm::English).stem(base))
}

/// Calls `take` for each word of a text. `rotateKeys` yields itself and its two parts. Scripts
/// without spaces yield each character and each pair of adjacent characters.
pub(crate) fn words<'t>(text: &'t str, mut take: impl FnMut(&'t str, Role)) {
    let (bytes, mut at) = (text.as_bytes(), 0);
    while at < bytes.len() {
        let start = at;
        let mut has_humps = false;
        while bytes.get(at).is_some_and(u8::is_ascii_alphanumeric) {
            has_humps |= at > start && bytes[at].is_ascii_uppercase();
            at += 1;
        }
        if bytes.get(at).is_some_and(|byte| !byte.is_ascii()) {
            let is_spaced_letter =
                |it: char| (it.is_alphanumeric() || is_combining_mark(it)) && !is_unspaced(it);
            at += text[at..]
                .find(|it| !is_spaced_letter(it))
                .unwrap_or(bytes.len() - at);
        }
        if at > start {
            take(&text[start..at], Role::Word);
            if has_humps && at - start <= WORD_BYTES_MAX {
                humps(&text[start..at], &mut take);
            }
        } else if bytes[at].is_ascii() {
            at += 1;
        } else {
            at += unspaced(&text[at..], &mut take);
        }
    }
}

fn humps<'t>(word: &'t str, take: &mut impl FnMut(&'t str, Role)) {
    let (bytes, mut start) = (word.as_bytes(), 0);
    for at in 1..bytes.len() {
        // `begins_word` splits `HTTPServer` but not `URLs`.
        let begins_word = bytes
            .get(at + 1..at + 3)
            .is_some_and(|next| next.iter().all(u8::is_ascii_lowercase));
        if bytes[at].is_ascii_uppercase() && (bytes[at - 1].is_ascii_lowercase() || begins_word) {
            take(
                &word[start..at],
                if start == 0 {
                    Role::FirstPart
                } else {
                    Role::Extra
                },
            );
            start = at;
        }
    }
    if start > 0 {
        take(&word[start..], Role::Extra);
    }
}

/// If the first character belongs to a script without spaces, emits it alone and paired with the
/// next character. Returns the first character's length in bytes.
fn unspaced<'t>(text: &'t str, take: &mut impl FnMut(&'t str, Role)) -> usize {
    let mut characters = text.chars();
    let first = characters.next().unwrap_or_default();
    let length = first.len_utf8();
    if is_unspaced(first) {
        take(&text[..length], Role::Word);
        if let Some(next) = characters.next().filter(|next| is_unspaced(*next)) {
            take(&text[..length + next.len_utf8()], Role::Extra);
        }
    }
    length
}

/// Returns whether a character is Thai, Lao, Myanmar, Khmer, kana or Han. Hangul is included too,
/// because Korean attaches particles to words.
const fn is_unspaced(character: char) -> bool {
    matches!(character as u32, 0xe00..=0xeff | 0x1000..=0x109f | 0x1780..=0x17ff | 0x3041..=0x30fa | 0x30fc..=0x30ff | 0x3400..=0x9fff | 0xac00..=0xd7af | 0xf900..=0xfaff | 0xff66..=0xff9f | 0x2_0000..=0x3_ffff)
}
