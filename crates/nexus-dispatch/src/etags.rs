//! Parses the etags that clients send in preconditions.

use nexus_kernel::{Error, Result};
use nexus_types::Etag;

/// Parses the etag that a change requires the file to have, with or without HTTP's quotes. Etags
/// are opaque to clients, so one that cannot be parsed is reported as a conflict rather than as an
/// invalid argument.
pub fn expected_etag(text: &str) -> Result<Etag> {
    unquoted(text).parse().map_err(|_| {
        Error::conflict(
            "the etag does not match any content; get the current etag by reading the file or \
             calling stat",
        )
        .with("expected_etag", text.escape_debug())
    })
}

/// Removes the quotes around an etag, if it has any.
pub fn unquoted(etag: &str) -> &str {
    etag.strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'))
        .unwrap_or(etag)
}
