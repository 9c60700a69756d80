//! Lets work on a tree continue without the attached stores and mounted zones that do not answer, and
//! name them at its end.

use std::error::Error as _;
use std::fmt;

pub use nexus_api::UNREACHABLE;
use nexus_kernel::{Error, Result};
use nexus_service_api::NOT_SEARCHED;

use crate::path;

/// The maximum number of paths that an error names.
const NAMED_MAX: usize = 10;

/// The attached stores and mounted zones that one piece of work has left out.
#[derive(Debug, Default)]
pub struct Outages {
    pub(crate) paths: Vec<String>,
    cause: Option<String>,
}

impl Outages {
    /// Records what an error reports as unreachable, and returns whether there was anything.
    pub fn note(&mut self, error: &Error) -> bool {
        let path = error.fact(UNREACHABLE).filter(|path| !path.is_empty());
        path.inspect(|path| self.add(path, error)).is_some()
    }

    /// Records that `path` is left out because of an error.
    pub fn add(&mut self, path: &str, error: &Error) {
        if !self.covers(path) {
            self.paths.push(path.to_owned());
        }
        // The report of another walk has the original message as its cause.
        let cause = error.fact(NOT_SEARCHED).and(error.fact("cause"));
        self.cause
            .get_or_insert_with(|| cause.unwrap_or(error.message()).to_owned());
    }

    pub(crate) fn merge(&mut self, mut other: Self) {
        other.paths.retain(|path| !self.covers(path));
        self.paths.append(&mut other.paths);
        self.cause = self.cause.take().or(other.cause);
    }

    /// Returns whether a path is in something that was left out. Trying it could cost another timeout.
    #[must_use]
    pub fn covers(&self, path: &str) -> bool {
        self.paths.iter().any(|top| path::is_within(path, top))
    }

    /// Ends the work.
    ///
    /// # Errors
    ///
    /// `Unavailable` if anything was left out.
    pub fn report(&self) -> Result<()> {
        self.cause
            .as_ref()
            .map_or(Ok(()), |cause| Err(incomplete(&self.paths, cause)))
    }
}

/// The source of the error for a content whose store is unreachable. It is no fact of that error,
/// because the reader of a fork may not be allowed to see where the store is attached.
#[derive(Debug)]
pub(crate) struct StoreAt(pub(crate) String);

impl fmt::Display for StoreAt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an attached store is unreachable")
    }
}

impl std::error::Error for StoreAt {}

/// Adds [`UNREACHABLE`] to the error of reading a file, if an outage has caused it. The path is that
/// of the store if the file is in it, and otherwise the file's own.
#[must_use]
pub fn of_file(error: Error, file: &str) -> Error {
    let top = match error.source().and_then(|it| it.downcast_ref::<StoreAt>()) {
        Some(StoreAt(store)) if path::is_within(file, store) => store.clone(),
        Some(_) => file.to_owned(),
        None => return error,
    };
    error.with(UNREACHABLE, top)
}

/// Returns the error for a result that lacks the stores or zones at these paths.
#[must_use]
pub fn incomplete(paths: &[String], cause: &str) -> Error {
    Error::unavailable(
        "some mounted zones or attached stores did not answer, so the result is incomplete; try \
         again, or name a directory without them",
    )
    .with(UNREACHABLE, paths[..paths.len().min(NAMED_MAX)].join(", "))
    .with(NOT_SEARCHED, paths.len())
    .with("cause", cause)
}

/// Keeps the paths that a listing has left behind at its entry `last`. The next page tries the others
/// again.
pub fn keep_passed(paths: &mut Vec<String>, last: &str) {
    paths.retain(|top| !path::is_within(last, top) && top.split('/').lt(last.split('/')));
}
