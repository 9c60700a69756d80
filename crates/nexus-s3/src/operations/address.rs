//! Decides whether a request names its bucket in the host name or in the path.
//!
//! Both forms look alike, so the decision rests on the names of the node and of the credential. Which
//! buckets exist can only cause a refusal, so creating a bucket never sends anyone's requests elsewhere.

use std::net::IpAddr;
use std::sync::Arc;

use http::header::HOST;
use http::request::Parts;
use http::uri::Authority;
use http::{Extensions, Method, Uri, Version};
use nexus_api::{AddS3Host, ask};
use nexus_dispatch::s3_gateway::S3Call;
use nexus_service_api::Context;
use s3s::host::{S3Host, VirtualHost};
use s3s::path::check_bucket_name;
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};

use super::call::Buckets;

/// The parameters that clients send for a bucket, and never for an object.
const OF_BUCKETS: [&str; 10] = [
    "delete",
    "delimiter",
    "encoding-type",
    "list-type",
    "location",
    "marker",
    "max-keys",
    "prefix",
    "versioning",
    "versions",
];

/// Where a request names its bucket. The request carries this as an extension.
#[derive(Clone)]
pub(crate) enum Address {
    Host(String),
    Path,
    /// In the path for certain, at a name that is new to a credential without a host and is added to it.
    Proved(AddS3Host),
    /// Probably in the path, at such a name. The request may only read, and is refused if one of these
    /// buckets exists, with which the host name begins.
    Doubtful(Vec<String>),
    /// In the path, or it is one of these, with which the host name begins. The request is refused.
    Unknown(Vec<String>),
}

impl Address {
    pub(crate) fn of(head: &Parts, call: &dyn S3Call, is_form: bool) -> Self {
        let Some(host) = host_of(head).filter(|it| !is_ip_address(it)) else {
            return Self::Path;
        };
        let credential = call.credential_hosts();
        let is_fixed = credential.as_ref().is_some_and(|it| it.is_fixed);
        let remembered = credential.iter().flat_map(|it| &it.hosts);
        let remembered = Vec::from_iter(remembered.filter_map(|it| parse_name(it)));
        let public = call.public_url().and_then(|it| it.parse::<Uri>().ok());
        let public = public.as_ref().and_then(Uri::authority).map(name_of);
        let is_remembered = |name: &str| remembered.iter().any(|it| it == name);
        let is_known = |name: &str| {
            name == "localhost" || public.as_deref() == Some(name) || is_remembered(name)
        };
        if is_known(&host) {
            return Self::Path;
        }
        let splits = host
            .match_indices('.')
            .map(|(at, _)| (&host[..at], &host[at + 1..]));
        let splits = Vec::from_iter(splits.filter(|it| check_bucket_name(it.0)));
        let below_known = splits.iter().find(|it| is_known(it.1));
        // A form is posted to a bucket, which its policy names too.
        if head.uri.path() == "/"
            && (is_form || head.method == Method::OPTIONS)
            && let Some(split) = below_known.or(splits.first())
        {
            return Self::Host(split.0.to_owned());
        }
        // A credential without a host may have path-style clients at a name such as `nexus.localhost`, so
        // the node's names do not prove anything for it.
        if let Some(split) = below_known.filter(|it| is_fixed || is_remembered(it.1)) {
            return Self::Host(split.0.to_owned());
        }
        // A signature of version 2 covers the bucket, like a form's policy, so it fails if this is wrong.
        if is_form || parameters(&head.uri).any(|(name, _)| name == "Signature") {
            return Self::Path;
        }
        let buckets = Vec::from_iter(splits.iter().map(|it| it.0.to_owned()));
        match credential.filter(|_| !is_fixed) {
            Some(it) if buckets.is_empty() || is_path_style(head) => {
                Self::Proved(ask!(AddS3Host {
                    key_id: it.key_id,
                    host
                }))
            }
            Some(_) if !lacks_bucket(&head.uri) => Self::Doubtful(buckets),
            None if buckets.is_empty() => Self::Path,
            _ => Self::Unknown(buckets),
        }
    }

    /// Returns the bucket of a request, if that is in the host name.
    pub(super) fn hosted(extensions: &Extensions) -> Option<&str> {
        match extensions.get::<Self>()? {
            Self::Host(bucket) => Some(bucket.as_str()),
            _ => None,
        }
    }

    /// Returns whether a request is for an object, and not for a bucket or the list of buckets.
    pub(crate) fn is_of_object(uri: &Uri, extensions: &Extensions) -> bool {
        match Self::hosted(extensions) {
            Some(_) => uri.path() != "/",
            None => has_key(uri),
        }
    }

    /// Returns the buckets that a request may be for, beginning with the one that would be served.
    pub(crate) fn buckets<'a>(&'a self, uri: &'a Uri) -> Vec<&'a str> {
        let mut all = vec![uri.path().split('/').nth(1).unwrap_or_default()];
        match self {
            Self::Host(bucket) => return vec![bucket.as_str()],
            Self::Doubtful(others) | Self::Unknown(others) => {
                all.extend(others.iter().map(String::as_str));
            }
            Self::Path | Self::Proved(_) => {}
        }
        all
    }

    /// Refuses a request that may be meant for another bucket than the one in its path. Call it only
    /// after the signature has been verified, because it may add a name to the credential.
    pub(crate) async fn check(&self, call: &dyn S3Call, who: &Context, is_read: bool) -> S3Result {
        match self {
            Self::Host(_) | Self::Path => Ok(()),
            Self::Proved(request) => {
                Box::pin(remember(call, who, request.clone())).await;
                Ok(())
            }
            Self::Doubtful(buckets) if is_read => Box::pin(check_absent(call, who, buckets)).await,
            Self::Doubtful(_) => Err(s3_error!(
                InvalidRequest,
                "this host name may begin with a bucket, so the request cannot change anything; \
                 list a bucket once with this credential at this endpoint, create a credential with \
                 `nexus --url ENDPOINT s3 credentials`, or set the node's `public_url`"
            )),
            Self::Unknown(_) => Err(ambiguous()),
        }
    }
}

async fn check_absent(call: &dyn S3Call, who: &Context, names: &[String]) -> S3Result {
    let zone = call.unaudited(who.clone());
    let buckets = Buckets { zone };
    let absent = [S3ErrorCode::NoSuchBucket, S3ErrorCode::AccessDenied];
    for name in names {
        match buckets.stat(name).await {
            Ok(_) => return Err(ambiguous()),
            Err(error) if absent.contains(error.code()) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Adds a name to a credential. If that fails, the name stays doubtful until the next proof.
async fn remember(call: &dyn S3Call, who: &Context, request: AddS3Host) {
    // The request's fences must not apply, because they could take this change to another site.
    let zone = call.unaudited(Context::new(Arc::clone(&who.principal)));
    if let Err(error) = zone.call(request).await {
        call.report(&error);
    }
}

impl S3Host for Address {
    fn parse_host_header<'a>(&'a self, host: &'a str) -> S3Result<VirtualHost<'a>> {
        Ok(match self {
            Self::Host(bucket) => VirtualHost::new(host).with_bucket(bucket.as_str()),
            _ => VirtualHost::new(host),
        })
    }
}

fn ambiguous() -> S3Error {
    s3_error!(
        InvalidRequest,
        "the node does not know this host name, which may begin with a bucket; create a credential \
         with `nexus --url ENDPOINT s3 credentials`, using the endpoint of this client"
    )
}

/// Returns whether the path is one name, and the query shows that this is a bucket and not a key.
fn is_path_style(head: &Parts) -> bool {
    !head.uri.path().trim_matches('/').is_empty()
        && !has_key(&head.uri)
        && parameters(&head.uri).any(|(name, value)| match &*name {
            "uploads" => head.method == Method::GET,
            "x-id" => value.ends_with("Bucket") || value == "ListObjects",
            other => OF_BUCKETS.contains(&other),
        })
}

/// Returns whether the query names an operation for which the path is too short to hold a bucket.
fn lacks_bucket(uri: &Uri) -> bool {
    parameters(uri).any(|(name, value)| match &*name {
        "list-type" => uri.path() == "/",
        "x-id" => value.ends_with("Object") && !has_key(uri),
        _ => false,
    })
}

fn parameters(uri: &Uri) -> form_urlencoded::Parse<'_> {
    form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes())
}

fn is_ip_address(host: &str) -> bool {
    host.starts_with('[') || host.parse::<IpAddr>().is_ok()
}

fn has_key(uri: &Uri) -> bool {
    uri.path().trim_matches('/').contains('/')
}

/// Returns the host that `s3s` sees. Headers such as `X-Forwarded-Host` are not signed.
fn host_of(head: &Parts) -> Option<String> {
    match head.headers.get(HOST) {
        Some(host) => parse_name(host.to_str().ok()?),
        None if head.version == Version::HTTP_2 => head.uri.authority().map(name_of),
        None => None,
    }
}

fn parse_name(authority: &str) -> Option<String> {
    authority.parse::<Authority>().ok().as_ref().map(name_of)
}

fn name_of(authority: &Authority) -> String {
    authority.host().trim_end_matches('.').to_ascii_lowercase()
}
