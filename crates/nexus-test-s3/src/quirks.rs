//! Simulates the ways in which real S3-compatible servers and buckets differ from a default Amazon
//! S3 bucket.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest, Md5};
use s3s::{S3Request, S3Result, s3_error};

/// A non-standard behaviour of a real service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quirk {
    /// Ceph and DigitalOcean Spaces: a write fails if its `If-Match` header contains quotes.
    RefusesQuotedEtags,
    /// A write with `If-Match` always fails.
    RefusesEtags,
    /// Backblaze B2: conditional writes are not implemented.
    LacksConditions,
    /// A bucket with Object Lock: an upload needs a checksum.
    ObjectLock,
    /// moto: a multipart upload completes, but the 200 response has an unexpected body.
    MisreportsCompletion,
    /// `rclone serve s3`: a listing starts at the first key despite `start-after`.
    IgnoresStartAfter,
}

impl Quirk {
    pub(crate) fn check<T>(self, request: &S3Request<T>) -> S3Result<()> {
        let has = |name| request.headers.contains_key(name);
        let etag = request.headers.get("if-match");
        let is_quoted = etag.is_some_and(|etag| etag.as_bytes().contains(&b'"'));
        let uploads = request.method == "PUT" && !has("x-amz-copy-source");
        match self {
            _ if request.method.is_safe() => Ok(()),
            Self::RefusesQuotedEtags if is_quoted => Err(s3_error!(PreconditionFailed)),
            Self::RefusesEtags if has("if-match") => Err(s3_error!(PreconditionFailed)),
            Self::LacksConditions if has("if-match") || has("if-none-match") => {
                Err(s3_error!(NotImplemented))
            }
            Self::ObjectLock if uploads && !has("content-md5") => Err(s3_error!(
                InvalidRequest,
                "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters"
            )),
            _ => Ok(()),
        }
    }
}

/// Verifies the `Content-MD5` header if the request has one, as every bucket does.
pub(crate) fn check_md5(body: &[u8], md5: Option<String>) -> S3Result<()> {
    match md5 {
        Some(md5) if md5 != BASE64_STANDARD.encode(Md5::digest(body)) => Err(s3_error!(BadDigest)),
        _ => Ok(()),
    }
}

/// Refuses a change that is made with one of these session tokens.
pub(crate) fn check_may_write<T>(request: &S3Request<T>, read_only: &[&str]) -> S3Result<()> {
    let token = request.headers.get("x-amz-security-token");
    let token = token.and_then(|it| it.to_str().ok());
    match token.is_some_and(|it| read_only.contains(&it)) && !request.method.is_safe() {
        true => Err(s3_error!(AccessDenied)),
        false => Ok(()),
    }
}
