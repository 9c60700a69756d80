//! Names of files for keys of objects.
//!
//! A key may have parts that no file is called: nothing, `.`, `..`, or with a zero byte. Those are
//! written with `%` and two digits; a `%` that would be taken for such a one is `%25`.

use std::borrow::Cow;

use crate::path::check_name;

const NOTHING: &str = "%2F";
const CODES: [(&str, &str); 3] = [("%25", "%"), ("%2E", "."), ("%00", "\0")];

/// What a part of a key is called; none if it is too long for a name.
pub(super) fn name_of(part: &str) -> Option<Cow<'_, str>> {
    let name: Cow<'_, str> = match part {
        "" => NOTHING.into(),
        "." => "%2E".into(),
        ".." => "%2E%2E".into(),
        _ if part.contains('\0') || part.contains('%') => escape(part).into(),
        _ => part.into(),
    };
    check_name(&name).is_ok().then_some(name)
}

/// What a folder is called whose own name belongs to a file. No part of a key has such a name.
pub(super) fn second_name_of(part: &str) -> Option<String> {
    let name = format!("{}{NOTHING}", name_of(part)?);
    check_name(&name).is_ok().then_some(name)
}

/// The part of the folder that has this second name; none for any other name.
pub(super) fn part_of_second(name: &str) -> Option<String> {
    part_of(name.strip_suffix(NOTHING)?)
}

fn escape(part: &str) -> String {
    let mut name = String::with_capacity(part.len() + 2);
    for (at, letter) in part.char_indices() {
        let rest = &part[at..];
        let is_code = CODES.iter().any(|(code, _)| rest.starts_with(code));
        match letter {
            '\0' => name.push_str("%00"),
            '%' if is_code || rest.starts_with(NOTHING) => name.push_str("%25"),
            letter => name.push(letter),
        }
    }
    name
}

/// The part of a key that is called so; none if no part is.
pub(super) fn part_of(name: &str) -> Option<String> {
    let mut part = String::with_capacity(name.len());
    let mut rest = name;
    if name == NOTHING {
        return Some(part);
    }
    while let Some(letter) = rest.chars().next() {
        let code = CODES.iter().find(|(code, _)| rest.starts_with(code));
        let (taken, meant) = match code {
            Some((code, meant)) => (code.len(), *meant),
            None => (letter.len_utf8(), &rest[..letter.len_utf8()]),
        };
        part.push_str(meant);
        rest = &rest[taken..];
    }
    (name_of(&part).as_deref() == Some(name)).then_some(part)
}
