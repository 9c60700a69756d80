//! Special terms that mark the passage in which source code defines a name.

use crate::terms::Term;

/// Keywords whose name may be followed by more words, as in `class Vault extends Store`.
const NAME_FOLLOWS: [&str; 7] = [
    "#define",
    "class",
    "def",
    "defmodule",
    "interface",
    "trait",
    "type",
];
/// Words that mark the next word of a query as a name.
const INTRODUCERS: [&str; 8] = [
    "class",
    "def",
    "enum",
    "fn",
    "func",
    "interface",
    "struct",
    "trait",
];

/// Returns the terms for what a heading such as `impl Vault > fn open(&self)` defines.
pub(crate) fn defined_by(heading: &str) -> Vec<Term> {
    let mut titles = heading.rsplit(" > ").map(without_generics);
    let (title, outer) = (
        titles.next().unwrap_or_default(),
        titles.next().unwrap_or_default(),
    );
    // An `impl` block owns methods, but does not define its type.
    if title.trim_start_matches("unsafe ").starts_with("impl ") {
        return Vec::new();
    }
    // A method in Go names its owner itself: `func (v *Vault) Open()`.
    let receiver = title
        .strip_prefix("func (")
        .and_then(|it| it.split_once(')'));
    let (outer, title) = receiver.unwrap_or((&outer, &title));
    let name = name_in(title);
    if segments(name).next().is_none() {
        return Vec::new();
    }
    terms(segments(name_in(outer)).chain(segments(name)))
}

/// Returns the terms for the definitions that a query asks for: those of its only word, and of each
/// word that is written like an identifier.
pub(crate) fn sought_by(query: &str) -> Vec<Term> {
    let is_alone = query.split_whitespace().count() == 1;
    let (mut sought, mut previous) = (Vec::new(), "");
    for word in query.split_whitespace() {
        let is_marked = is_alone
            || word.starts_with('`')
            || word.contains("()")
            || INTRODUCERS.contains(&previous);
        previous = word;
        let word = word.trim_start_matches(|it| !is_in_name(it));
        let end = word.find(|it| !is_in_name(it) && !".:#".contains(it));
        let name = &word[..end.unwrap_or(word.len())];
        let has_humps =
            name.contains(char::is_lowercase) && name.chars().skip(1).any(char::is_uppercase);
        let is_compound = has_humps || name.contains('_') || segments(name).count() > 1;
        if (is_marked || is_compound) && !name.starts_with(char::is_numeric) {
            sought.extend(terms(segments(name)));
        }
    }
    sought
}

/// Returns terms for the last name of a path: as it is spelled, in any naming style, and together
/// with its owner. The more exactly a query names a definition, the more of them match.
fn terms<'t>(mut path: impl DoubleEndedIterator<Item = &'t str>) -> Vec<Term> {
    let Some(name) = path.next_back() else {
        return Vec::new();
    };
    let folded = |name: &str| name.replace('_', "").to_lowercase();
    let mut forms = vec![format!("={name}"), format!("~{}", folded(name))];
    forms.extend(
        path.next_back()
            .map(|owner| folded(&format!("~{owner}.{name}"))),
    );
    forms.iter().map(|form| Term::of(form)).collect()
}

fn is_in_name(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn segments(name: &str) -> impl DoubleEndedIterator<Item = &str> {
    name.split(|it| !is_in_name(it))
        .filter(|it| !it.is_empty() && *it != "self")
}

/// Returns the name in the first line of a definition. It may be qualified, as in `Vault::open`.
fn name_in(title: &str) -> &str {
    let restricted = title.strip_prefix("pub(").and_then(|it| it.split_once(')'));
    let title = restricted.map_or(title, |(_, rest)| rest);
    let ends = [
        "(",
        "=",
        "{",
        ";",
        ": ",
        " where ",
        " extends ",
        " implements ",
    ];
    let end = ends.iter().filter_map(|end| title.find(end)).min();
    let mut words = title[..end.unwrap_or(title.len())].split_whitespace();
    let after_keyword = words
        .clone()
        .skip_while(|it| !NAME_FOLLOWS.contains(it))
        .nth(1);
    after_keyword.or(words.next_back()).unwrap_or_default()
}

/// Removes everything between angle brackets or square brackets.
fn without_generics(title: &str) -> String {
    let (mut plain, mut depth) = (String::new(), 0_usize);
    for character in title.replace("->", "").chars() {
        match character {
            '<' | '[' => depth += 1,
            '>' | ']' => depth = depth.saturating_sub(1),
            _ if depth == 0 => plain.push(character),
            _ => {}
        }
    }
    plain
}
