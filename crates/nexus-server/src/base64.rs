//! Base64 decoding with the standard alphabet and padding.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

/// Decodes Base64 text, or returns a description of the problem.
pub(crate) fn decode(text: &str) -> Result<Bytes, String> {
    STANDARD
        .decode(text)
        .map(Bytes::from)
        .map_err(|error| format!("the value is not base64: {error}"))
}
