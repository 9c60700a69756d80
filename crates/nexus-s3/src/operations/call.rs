//! What every operation has at hand: the caller's buckets, the request's headers, and conversions.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use http::header::{CONTENT_RANGE, CONTENT_TYPE};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, StatusCode};
use nexus_api::{GetMetadata, SetMetadata, Stat, StatPath, ask};
use nexus_dispatch::requests::InBucket;
use nexus_dispatch::{Request, ZoneClient};
use nexus_types::objects::{Condition, Object, ObjectName, PAGE_MAX, VersionId};
use s3s::dto::{ETag, ETagCondition, Owner, Timestamp};
use s3s::{Body, HttpResponse, S3Request, S3Response, S3Result, TrailingHeaders, s3_error};

use super::errors::{of_bucket, to_s3};
use super::query::Query;
use super::recording::Recording;
use super::refusals;

pub(super) const KEY_BYTES_MAX: usize = 1_024;
const SETTING_BYTES_MAX: usize = 64 << 10;

/// The buckets of one caller, which are the top-level directories of a zone.
#[derive(Clone)]
pub(crate) struct Buckets {
    pub zone: ZoneClient,
}

/// One request, without its input.
#[derive(Clone)]
pub(super) struct Call {
    pub buckets: Buckets,
    pub headers: HeaderMap,
    pub verbatim: Verbatim,

    pub trailers: Option<TrailingHeaders>,
    /// Response headers for which the output has no field.
    pub extra: HeaderMap,
    /// A response body that takes the place of the serialised output.
    pub document: Option<Document>,
}

#[derive(Clone)]
pub(super) struct Document(pub String);

/// The content headers that were kept from `s3s`.
#[derive(Clone, Default)]
pub(super) struct Verbatim(pub BTreeMap<String, String>);

impl Call {
    /// Checks a request for an operation, and separates its input.
    pub(super) fn of<T>(operation: &str, request: S3Request<T>) -> S3Result<(Self, T)> {
        let call = Self::new(
            operation,
            request.extensions,
            request.headers,
            request.trailing_headers,
        )?;
        Ok((call, request.input))
    }

    fn new(
        operation: &str,
        mut extensions: Extensions,
        headers: HeaderMap,
        trailers: Option<TrailingHeaders>,
    ) -> S3Result<Self> {
        let buckets = extensions.remove().ok_or_else(|| s3_error!(AccessDenied))?;
        for (name, value) in Query::of(&extensions) {
            refusals::check_parameter(operation, name, value)?;
            refusals::check(name, value.as_bytes())?;
        }
        for (name, value) in &headers {
            refusals::check(name.as_str(), value.as_bytes())?;
        }
        if let Some(recording) = extensions.remove::<Recording>() {
            recording.check(operation, &headers)?;
        }
        Ok(Self {
            buckets,
            headers,
            verbatim: extensions.remove().unwrap_or_default(),
            trailers: trailers.or_else(|| extensions.remove()),
            extra: HeaderMap::new(),
            document: None,
        })
    }

    pub(super) fn respond<T>(self, output: T) -> S3Response<T> {
        let mut response = S3Response::with_headers(output, self.extra);
        if let Some(document) = self.document {
            response.extensions.insert(document);
        }
        response
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .get(name)
            .map(|it| it.to_str().unwrap_or_default())
    }

    pub(super) fn actor(&self) -> String {
        self.buckets.zone.context().principal.actor()
    }

    /// Returns the condition of a write.
    pub(super) fn condition(&self) -> S3Result<Condition> {
        let parse = |name: &str| match self.header(name).map(str::parse) {
            None => Ok(None),
            Some(Ok(ETagCondition::Any)) => Ok(Some("*".to_owned())),
            Some(Ok(ETagCondition::ETag(ETag::Strong(etag)))) if !etag.contains('"') => {
                Ok(Some(etag))
            }
            Some(_) => Err(s3_error!(
                InvalidArgument,
                "{name} must be one strong ETag, or *"
            )),
        };
        Ok(Condition {
            if_match: parse("if-match")?,
            if_none_match: parse("if-none-match")?,
        })
    }
}

impl Buckets {
    pub(super) fn path(bucket: &str) -> String {
        nexus_api::path::join("/", bucket)
    }

    pub(super) async fn send<R, A>(&self, bucket: &str, request: R) -> S3Result<A>
    where
        InBucket<R>: Request<Answer = A>,
    {
        self.zone
            .call(InBucket {
                bucket: Self::path(bucket),
                request,
            })
            .await
            .map_err(to_s3)
    }

    pub(super) async fn stat(&self, bucket: &str) -> S3Result<Stat> {
        let request = ask!(StatPath {
            path: Self::path(bucket),
            no_follow: true
        });
        let stat = self.zone.call(request).await.map_err(of_bucket)?;
        stat.is_dir().then_some(stat).ok_or_else(|| {
            s3_error!(
                NoSuchBucket,
                "this name belongs to a file or link, and a bucket is a directory"
            )
        })
    }

    /// Reads a setting of a bucket, which is custom metadata of its directory.
    pub(super) async fn setting(&self, bucket: &str, key: &str) -> S3Result<Option<Bytes>> {
        self.stat(bucket).await?;
        let all = self
            .zone
            .call(ask!(GetMetadata {
                path: Self::path(bucket)
            }))
            .await;
        Ok(all.map_err(of_bucket)?.metadata.remove(key))
    }

    pub(super) async fn set(&self, bucket: &str, key: &str, value: Option<String>) -> S3Result {
        self.stat(bucket).await?;
        let mut request = ask!(SetMetadata {
            path: Self::path(bucket)
        });
        match value {
            Some(value) if value.len() > SETTING_BYTES_MAX => {
                return Err(s3_error!(
                    MaxMessageLengthExceeded,
                    "a bucket's configuration can have at most 64 KiB"
                ));
            }
            Some(value) => _ = request.set.insert(key.to_owned(), value.into()),
            None => request.remove.push(key.to_owned()),
        }
        self.zone.call(request).await.map(drop).map_err(of_bucket)
    }
}

/// Corrects the parts of a response that an operation cannot express through `s3s`.
pub(crate) fn finish(response: &mut HttpResponse) {
    if let Some(Document(text)) = response.extensions_mut().remove() {
        *response.body_mut() = Body::from(text);
    }
    // An XML parser reads a bare carriage return as a line feed. Only documents are in memory.
    if let Some(xml) = response.body().bytes().filter(|it| it.contains(&b'\r')) {
        *response.body_mut() = Body::from(String::from_utf8_lossy(&xml).replace('\r', "&#13;"));
    }
    // A form that breaks its policy is denied. `s3s` calls the policy invalid.
    if response.status() == StatusCode::BAD_REQUEST
        && let Some(body) = response.body().bytes()
        && let Ok(text) = str::from_utf8(&body)
        && ["<Message>Policy condition", "<Message>Bucket in form field"]
            .iter()
            .any(|it| text.contains(it))
    {
        *response.status_mut() = StatusCode::FORBIDDEN;
        *response.body_mut() = Body::from(text.replace("InvalidPolicyDocument", "AccessDenied"));
    }
    match response.status() {
        StatusCode::NOT_MODIFIED => *response.body_mut() = Body::empty(),
        StatusCode::OK if response.headers().contains_key(CONTENT_RANGE) => {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        status if status.is_client_error() => {
            response
                .headers_mut()
                .entry(CONTENT_TYPE)
                .or_insert(HeaderValue::from_static("application/xml"));
        }
        _ => {}
    }
}

/// Builds headers, and leaves out those whose values are empty or invalid.
pub(super) fn header_map(pairs: &[(&'static str, &str)]) -> HeaderMap {
    let given = pairs.iter().filter(|it| !it.1.is_empty());
    given
        .filter_map(|it| {
            Some((
                HeaderName::from_static(it.0),
                HeaderValue::from_str(it.1).ok()?,
            ))
        })
        .collect()
}

pub(super) fn object_name(key: &str, version: Option<&str>) -> S3Result<ObjectName> {
    if key.len() > KEY_BYTES_MAX {
        return Err(s3_error!(
            KeyTooLongError,
            "a key can have at most 1024 bytes"
        ));
    }
    let invalid = |_| {
        s3_error!(
            InvalidArgument,
            "invalid version id; use one from a listing of versions"
        )
    };
    let version = match version {
        None => None,
        Some("null") => Some(VersionId::Null),
        Some(digits) => Some(VersionId::Revision(digits.parse().map_err(invalid)?)),
    };
    Ok(ObjectName {
        key: key.to_owned(),
        version,
    })
}

pub(super) fn page_size(requested: Option<i32>) -> S3Result<usize> {
    let size = requested.map_or(Ok(PAGE_MAX), usize::try_from);
    Ok(size
        .map_err(|_| s3_error!(InvalidArgument, "the size of a page cannot be negative"))?
        .min(PAGE_MAX))
}

pub(super) fn version_of(object: &Object) -> Option<String> {
    object.version.revision().map(|it| it.to_string())
}

pub(super) fn etag_of(object: &Object) -> Option<ETag> {
    etag(&object.description.etag)
}

/// `s3s` does not escape an ETag, which may come from a peer.
pub(super) fn etag(text: &str) -> Option<ETag> {
    let is_plain = text
        .bytes()
        .all(|it| it.is_ascii_alphanumeric() || it == b'-');
    Some(ETag::Strong(if is_plain {
        text.to_owned()
    } else {
        text.replace(['<', '>', '&', '"'], "")
    }))
}

/// Rounds down to seconds, so that listings, headers and conditions agree.
pub(super) fn time(time: nexus_kernel::Timestamp) -> Option<Timestamp> {
    let seconds = u64::try_from(time.0 / 1_000_000_000).unwrap_or(0);
    Some((UNIX_EPOCH + Duration::from_secs(seconds)).into())
}

pub(super) fn owner(actor: &str) -> Option<Owner> {
    Some(Owner {
        id: Some(actor.to_owned()),
        display_name: Some(actor.to_owned()),
    })
}
