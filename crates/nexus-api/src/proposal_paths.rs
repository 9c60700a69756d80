//! Where proposals are stored. A proposal is a [run fork](crate::run_forks) of its zone's root, with a
//! subfork in each subzone. Their names are reserved, so a path alone tells whether it is in one.

use crate::run_forks::{SUBFORK, subfork_of};

const FORK: &str = "/.run-proposal-";
/// The length of a key's id, which is the id of its proposal.
const ID_DIGITS: usize = 12;

/// Replaces the first digits in the id of a subfork that belongs to a proposal.
pub const SUBFORK_MARK: &str = "proposal";

/// Returns the path of a proposal's fork.
#[must_use]
pub fn fork_path(id: &str) -> String {
    [FORK, id].concat()
}

/// Returns the id of the proposal whose fork is at or above a path.
#[must_use]
pub fn id_of(path: &str) -> Option<&str> {
    let id = path.strip_prefix(FORK)?.split('/').next()?;
    (id.len() == ID_DIGITS && id.bytes().all(|digit| digit.is_ascii_hexdigit())).then_some(id)
}

/// Splits a path in a proposal's fork or subfork into the path of that fork, and the path that it
/// stands for.
#[must_use]
pub fn split(path: &str) -> Option<(&str, &str)> {
    let names = path.strip_prefix('/').filter(|it| it.starts_with('.'))?;
    let is_marked = |id: &str| id[SUBFORK.len()..].starts_with(SUBFORK_MARK);
    id_of(path).or_else(|| subfork_of(path).filter(|id| is_marked(id)))?;
    Some(match names.find('/') {
        Some(end) => path.split_at(end + 1),
        None => (path, "/"),
    })
}

/// Returns whether a path is in a proposal.
#[must_use]
pub fn contains(path: &str) -> bool {
    split(path).is_some()
}

/// Returns the path that a path in a proposal stands for. Any other path stands for itself.
#[must_use]
pub fn ordinary(path: &str) -> &str {
    split(path).map_or(path, |(_, rest)| rest)
}
