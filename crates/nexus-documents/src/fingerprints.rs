//! Hashes what a document has besides its text, so that a diff can name the parts that changed.

use std::collections::BTreeMap;
use std::panic::catch_unwind;

use blake3::Hasher;
use nexus_kernel::Result;

use crate::{Format, broken, office, pdf};

/// A hash for each part of a document, by its description.
#[derive(Default)]
pub(crate) struct Fingerprints(BTreeMap<String, Hasher>);

impl Fingerprints {
    pub(crate) fn of(&mut self, what: &str) -> &mut Hasher {
        self.0.entry(what.to_owned()).or_default()
    }
}

/// Returns a line with a hash and a description for each part of a document that
/// [`comparable_text`](crate::comparable_text) does not show in full.
///
/// # Errors
///
/// The same as [`text`](crate::text).
pub fn fingerprints(format: Format, bytes: &[u8]) -> Result<String> {
    let read = || match format {
        Format::Office => office::comparable::fingerprints(bytes),
        Format::Pdf => pdf::fingerprints(bytes),
        _ => Ok(Fingerprints::default()),
    };
    let parts = catch_unwind(read).map_err(|_| broken("document", "the parser panicked"))??;
    let lines = parts.0.into_iter();
    Ok(lines
        .map(|(what, hash)| hash.finalize().to_string() + " " + &what + "\n")
        .collect())
}
