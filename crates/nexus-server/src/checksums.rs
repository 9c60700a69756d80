//! Verification of the checksums that a request declares for its body: `Upload-Checksum` (tus),
//! `Content-Digest` and `Repr-Digest` (RFC 9530), and the older `Digest` and `Content-MD5`.

use std::sync::{Arc, OnceLock};

use axum::body::Body;
use bytes::Bytes;
use futures::StreamExt;
use http::HeaderMap;
use nexus_kernel::{Error, Result};
use sha2::digest::DynDigest;

use crate::base64;

pub(crate) const UPLOAD_CHECKSUM: &str = "upload-checksum";
const CONTENT_MD5: &str = "content-md5";
const HEADERS: [&str; 5] = [
    UPLOAD_CHECKSUM,
    CONTENT_MD5,
    "content-digest",
    "repr-digest",
    "digest",
];
/// The supported algorithms, by their tus names.
pub(crate) const ALGORITHMS: &str = "sha1,sha256,sha512,md5";
/// The maximum number of checksums per request. Each costs one more pass over the body.
const CHECKSUMS_MAX: usize = 8;

pub(crate) struct Checksum {
    header: &'static str,
    hasher: Box<dyn DynDigest + Send>,
    expected: Bytes,
}

/// A request extension that marks the body as being verified. After the body has ended, it holds
/// the name of the header whose checksum did not match, if any.
#[derive(Clone, Default)]
pub(crate) struct Verification(Arc<OnceLock<&'static str>>);

impl Verification {
    pub(crate) fn mismatch(&self) -> Option<&'static str> {
        self.0.get().copied()
    }

    /// Wraps a body so that it ends with an error unless all checksums match.
    pub(crate) fn verify(self, body: Body, mut checksums: Vec<Checksum>) -> Body {
        Body::from_stream(async_stream::stream! {
            let mut pieces = body.into_data_stream();
            while let Some(piece) = pieces.next().await {
                let Ok(bytes) = &piece else {
                    yield piece;
                    return;
                };
                for checksum in &mut checksums {
                    checksum.hasher.update(bytes);
                }
                yield piece;
            }
            if let Some(header) = checksums.into_iter().find_map(Checksum::mismatch) {
                self.0.get_or_init(|| header);
                yield Err(axum::Error::new("the checksum does not match"));
            }
        })
    }
}

impl Checksum {
    /// Parses all checksums in the headers.
    pub(crate) fn all(headers: &HeaderMap) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for header in HEADERS {
            for value in headers.get_all(header) {
                let found = Self::parse(header, value.to_str().unwrap_or_default());
                all.extend(found.map_err(|error| error.with("header", header))?);
            }
        }
        if all.len() > CHECKSUMS_MAX {
            return Err(Error::invalid("a request may carry at most 8 checksums"));
        }
        Ok(all)
    }

    /// Parses one header. Unknown algorithms are skipped, as RFC 9530 allows, provided that one
    /// algorithm is known.
    fn parse(header: &'static str, value: &str) -> Result<Vec<Self>> {
        let pairs: Vec<_> = match header {
            UPLOAD_CHECKSUM => value.split_once(' ').into_iter().collect(),
            CONTENT_MD5 => vec![("md5", value)],
            _ => value
                .split(',')
                .filter_map(|it| it.split_once('='))
                .collect(),
        };
        let mut known = Vec::new();
        for (algorithm, encoded) in pairs {
            let Some(hasher) = hasher(algorithm.trim()) else {
                continue;
            };
            let expected = base64::decode(encoded.trim().trim_matches(':')).ok();
            let expected = expected.filter(|bytes| bytes.len() == hasher.output_size());
            let expected = expected.ok_or_else(|| {
                Error::invalid("the checksum is not a Base64-encoded hash of the named algorithm")
            })?;
            known.push(Self {
                header,
                hasher,
                expected,
            });
        }
        if known.is_empty() {
            let message = "the header has no checksum of a supported algorithm; use one of these";
            return Err(Error::invalid(message).with("algorithms", ALGORITHMS));
        }
        Ok(known)
    }

    fn mismatch(self) -> Option<&'static str> {
        (self.hasher.finalize()[..] != self.expected[..]).then_some(self.header)
    }
}

fn hasher(algorithm: &str) -> Option<Box<dyn DynDigest + Send>> {
    Some(match algorithm.to_ascii_lowercase().as_str() {
        "md5" => Box::new(md5::Md5::default()),
        "sha1" | "sha" => Box::new(sha1::Sha1::default()),
        "sha256" | "sha-256" => Box::new(sha2::Sha256::default()),
        "sha512" | "sha-512" => Box::new(sha2::Sha512::default()),
        _ => return None,
    })
}
