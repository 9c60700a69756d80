//! Lists of names in messages.

use std::borrow::Borrow;

/// Joins at most `max` names with commas, and counts the others: `a, b and 3 more`.
#[must_use]
pub fn short_list<S: Borrow<str>>(names: &[S], max: usize) -> String {
    match names.split_at(names.len().min(max)) {
        (all, []) => all.join(", "),
        (first, rest) => format!("{} and {} more", first.join(", "), rest.len()),
    }
}
