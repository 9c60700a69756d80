//! Rejects the request headers that uploads do not support, so that they are not silently ignored.

use axum::extract::Request;
use http::header::{IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE, TRAILER};
use http::{HeaderMap, HeaderName};
use nexus_kernel::{Error, Result};

use crate::rest::content::SOURCE;
use crate::rest::extract::refuse_query;

const CONDITION: &str = "an upload does not support conditional headers; put if-match or \
     if-none-match in Upload-Metadata";

pub(super) fn refuse_unsupported(request: &Request) -> Result<()> {
    let unsupported = [
        (
            HeaderName::from_static("upload-defer-length"),
            "the extension creation-defer-length is not supported; send Upload-Length",
        ),
        (
            HeaderName::from_static("upload-concat"),
            "the extension concatenation is not supported; send the file as one upload",
        ),
        (
            TRAILER,
            "the extension checksum-trailer is not supported; send Upload-Checksum as a header",
        ),
        (
            SOURCE,
            "an upload cannot record a source; write the file with PUT",
        ),
        (IF_MATCH, CONDITION),
        (IF_NONE_MATCH, CONDITION),
        (IF_UNMODIFIED_SINCE, CONDITION),
    ];
    let mut given = unsupported.into_iter();
    match given.find(|(name, _)| request.headers().contains_key(name)) {
        None => refuse_query(request.uri()),
        Some((name, why)) => Err(Error::invalid(why).with("header", name)),
    }
}

/// Allows a header to repeat the upload's existing value, and rejects any other value.
pub(super) fn refuse_other_than(headers: &HeaderMap, name: &HeaderName, value: &str) -> Result<()> {
    match headers.get(name) {
        Some(given) if given != value => Err(Error::invalid(
            "this header does not match the upload, and cannot change it; leave it out",
        )
        .with("header", name)),
        _ => Ok(()),
    }
}
