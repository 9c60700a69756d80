//! Converts I/O errors to Nexus errors that name the failed action and its path.

use std::io::{self, ErrorKind};
use std::path::Path;

use nexus_kernel::{Error, Result};

pub(crate) trait Context<T> {
    /// Converts the error to one that reads "could not `verb`" and includes the path.
    fn could_not(self, verb: &str, path: impl AsRef<Path>) -> Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn could_not(self, verb: &str, path: impl AsRef<Path>) -> Result<T> {
        self.map_err(|error| {
            let error = error.into();
            let failure = match error.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Error::limit(format!(
                    "could not {verb}: the disk is full; free some space and try again"
                )),
                _ => Error::unavailable(format!("could not {verb}")),
            };
            failure
                .with("path", path.as_ref().display())
                .with("reason", error)
        })
    }
}
