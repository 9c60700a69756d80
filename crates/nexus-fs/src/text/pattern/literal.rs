//! Decides whether a caller's pattern text is a glob or the literal path of an existing file.

use nexus_kernel::Result;

use super::PathPattern;
use crate::path;
use crate::session::Session;
use crate::types::At;

/// A function that compiles a glob relative to a directory.
pub(crate) type Compile = fn(&str, &str) -> Result<PathPattern>;

impl Session {
    /// Compiles `text` relative to the directory `base`. Text that is not a valid glob, or contains
    /// a `\`, is taken as a literal path if that path exists: `notes[1`, `folder\file.txt`, `/`.
    pub(crate) async fn pattern(
        &self,
        text: &str,
        base: &str,
        read: Compile,
        at: &At,
    ) -> Result<PathPattern> {
        let pattern = read(text, base);
        let may_be_a_path = pattern.is_err() || text.contains('\\');
        if text.is_empty() || !may_be_a_path {
            return pattern;
        }
        let path = match text.starts_with('/') {
            true => text.to_owned(),
            false => path::join(base, text),
        };
        match self.lstat(&path, at.clone()).await {
            Ok(_) => PathPattern::of_path(path::normalize(&path)?),
            Err(_) => pattern,
        }
    }
}
