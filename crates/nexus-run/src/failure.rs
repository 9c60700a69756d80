//! What the system said, as an error for people.

use std::io::{self, ErrorKind};
use std::path::Path;

use nexus_kernel::{Error, Result};

pub(crate) trait Context<T> {
    /// Says what could not be done, as in "could not `verb`", and to which path.
    fn could_not(self, verb: &str, path: impl AsRef<Path>) -> Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn could_not(self, verb: &str, path: impl AsRef<Path>) -> Result<T> {
        self.map_err(|error| {
            let error = error.into();
            let failure = match error.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Error::limit(format!(
                    "could not {verb}: the disk is full; make room, and do it again"
                )),
                _ => Error::unavailable(format!("could not {verb}")),
            };
            failure
                .with("path", path.as_ref().display())
                .with("reason", error)
        })
    }
}
