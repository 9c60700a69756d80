//! Recognises names by their capitals, and relations by the verb that follows a name.

use nexus_api::MemoryRelation;

use super::words::{Class, Word, at};
use super::{Mentions, NAME_BYTES_MAX, add};

/// More capitalised words in a row are a title or emphasis.
const NAME_WORDS_MAX: usize = 4;

pub(super) fn find(sentence: &[Word<'_>], found: &mut Mentions) {
    let mut asserts = sentence.last().is_some_and(|it| !it.after.contains('?'));
    let mut start = 0;
    while let Some(word) = sentence.get(start) {
        asserts &= word.class != Class::Doubt;
        let length = name_length(&sentence[start..]);
        if length == 0 || start == 0 && !opens_with_name(sentence, length) {
            start += 1;
            continue;
        }
        let (name, rest) = sentence[start..].split_at(length);
        if let Some(subject) = joined(name) {
            // In "the sister of Ada lives in Paris", Ada is not the subject.
            let is_subject = is_open(&name[length - 1])
                && at(sentence, start.wrapping_sub(1)).class != Class::Preposition;
            if asserts
                && is_subject
                && let Some((relation, object)) = predicate(rest)
            {
                let subject = subject.clone();
                add(
                    &mut found.relations,
                    MemoryRelation {
                        subject,
                        relation,
                        object,
                    },
                );
            }
            add(&mut found.entities, subject);
        }
        start += length;
    }
}

/// Returns whether a phrase can continue after this word.
fn is_open(word: &Word<'_>) -> bool {
    word.after.trim_matches(['*', '`']).is_empty() && !word.is_possessive
}

/// Counts the leading words that fit and have no punctuation between them.
fn phrase_length(words: &[Word<'_>], fits: impl Fn(&Word<'_>) -> bool) -> usize {
    let is_plain = |it: char| it.is_alphanumeric() || "-.&+#'’".contains(it);
    let continues = |(index, word): &(usize, &Word<'_>)| {
        matches!(word.class, Class::Unknown | Class::Opener)
            && fits(word)
            && word.text.chars().all(is_plain)
            && (*index == 0 || is_open(&words[index - 1]) && !word.is_set_off)
    };
    words.iter().enumerate().take_while(continues).count()
}

fn name_length(words: &[Word<'_>]) -> usize {
    phrase_length(words, |word| word.is_capitalised() && word.text.len() > 1)
}

/// The first word of a sentence always has a capital, so a name there needs more evidence.
fn opens_with_name(sentence: &[Word<'_>], length: usize) -> bool {
    let (first, next) = (sentence[0], at(sentence, 1));
    if first.class == Class::Opener {
        return false;
    }
    if length > 1 {
        return !first.is_past() && !first.is_gerund();
    }
    // Plurals and adverbs also come before verbs: "Tests failed", "Really enjoyed it".
    let is_inflected = first.is_gerund() || ["s", "ly"].iter().any(|it| first.lower.ends_with(it));
    let acts = next.class == Class::Present
        || next.is_past() && !matches!(next.lower, "was" | "were") && !is_inflected
        || next.lower == "and" && name_length(&sentence[2..]) > 0
        || predicate(&sentence[1..]).is_some();
    first.is_possessive && next.is_significant()
        || first.after.contains(':') && !first.is_past()
        || first.text.chars().skip(1).any(char::is_uppercase)
        || acts && is_open(&first)
}

fn joined(words: &[Word<'_>]) -> Option<String> {
    let name = words
        .iter()
        .map(|word| word.text)
        .collect::<Vec<_>>()
        .join(" ");
    ((1..=NAME_WORDS_MAX).contains(&words.len()) && name.len() <= NAME_BYTES_MAX).then_some(name)
}

/// Reads the relation and the object that follow a subject.
fn predicate(words: &[Word<'_>]) -> Option<(String, String)> {
    let adverb = matches!(
        at(words, 0).lower,
        "now" | "also" | "still" | "currently" | "just"
    );
    let words = &words[usize::from(adverb)..];
    // The last value says whether the object can be an ordinary noun, as in "Ada leads billing".
    let (verb, takes_noun) = match [0, 1, 2, 3].map(|index| at(words, index).lower) {
        ["works" | "worked", "on", ..] | ["depends" | "runs", "on", ..] => (0..2, true),
        ["works" | "worked", "at" | "for" | "with", ..]
        | ["lives" | "lived", "in", ..]
        | ["studies" | "studied", "at", ..]
        | ["reports" | "belongs" | "moved", "to", ..] => (0..2, false),
        ["leads" | "manages" | "owns" | "maintains" | "uses", ..]
        | ["prefers" | "likes" | "dislikes" | "requires", ..] => (0..1, true),
        ["met" | "joined" | "left" | "founded" | "married", ..]
        | ["acquired" | "hired" | "visited" | "replaced", ..]
        | ["knows" | "loves" | "mentors" | "needs" | "replaces", ..] => (0..1, false),
        ["is", "responsible", "for", _] => (1..3, true),
        ["is" | "was", "based" | "born" | "written", "in", _]
        | ["is", "owned" | "led" | "managed" | "maintained", "by", _]
        | ["is", "married", "to", _]
        | ["is", "part", "of", _] => (1..3, false),
        ["is", "a" | "an" | "the", _, "of" | "at"] => (2..4, false),
        ["is", ..] => return role(&words[1..]),
        _ => return None,
    };
    if !words[..verb.end].iter().all(is_open) {
        return None;
    }
    let article = matches!(at(words, verb.end).lower, "a" | "an" | "the");
    let rest = &words[verb.end + usize::from(article)..];
    let object = match name_length(rest) {
        0 if takes_noun => noun(rest)?,
        length => &rest[..length],
    };
    if object.last()?.is_possessive {
        return None;
    }
    Some((joined(&words[verb])?.to_lowercase(), joined(object)?))
}

/// Reads "Bob's manager" as the relation "manager of" with the object "Bob".
fn role(words: &[Word<'_>]) -> Option<(String, String)> {
    let (owner, rest) = words.split_at(name_length(words));
    owner.last().filter(|word| word.is_possessive)?;
    Some((format!("{} of", joined(noun(rest)?)?), joined(owner)?))
}

/// Reads a noun of one or two words. A longer phrase is too likely to be a clause.
fn noun<'w, 't>(words: &'w [Word<'t>]) -> Option<&'w [Word<'t>]> {
    let length = phrase_length(words, |_| true);
    (1..=2).contains(&length).then(|| &words[..length])
}
