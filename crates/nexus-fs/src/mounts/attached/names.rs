//! Maps the components of object keys to file names and back.
//!
//! A key can have components that are not valid file names: empty ones, `.`, `..`, and those with a
//! zero byte. They are escaped as `%` and two hexadecimal digits. A literal `%` that would be
//! mistaken for an escape becomes `%25`.

use std::borrow::Cow;

use crate::path::check_name;

const NOTHING: &str = "%2F";
const CODES: [(&str, &str); 3] = [("%25", "%"), ("%2E", "."), ("%00", "\0")];

/// Returns the file name for a key component, or `None` if the name would be too long.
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

/// Returns the alternative name of a folder whose own name belongs to a file. No key component maps
/// to such a name.
pub(super) fn second_name_of(part: &str) -> Option<String> {
    let name = format!("{}{NOTHING}", name_of(part)?);
    check_name(&name).is_ok().then_some(name)
}

/// Returns the key component of the folder with this alternative name, or `None` for any other
/// name.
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

/// Returns the key component for a file name, or `None` if no component maps to that name.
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
