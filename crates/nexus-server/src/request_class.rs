//! Classifies a request as a read, a change or neither, from its method and path alone. In a
//! cluster, the class decides which member may serve the request and how it passes the read
//! barrier.

use std::collections::HashMap;
use std::sync::LazyLock;
use std::time::Duration;

use http::Method;
use nexus_api::{Operation, Policy, Retry, STALE_HEADER, Verb, split_zone};
use nexus_app::ConsistencyLevel;
use nexus_app::encoded::{Served, catalog};
use nexus_dispatch::requests::{OpenFile, WriteFile};
use nexus_kernel::{Error, Result};

use crate::auth::named;

const FILES: &str = "/api/v2/files/";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestClass {
    /// Any replica can serve the request.
    Read,
    /// The request only commits a change, so its commit proves that the leader was still the
    /// leader.
    Change,
    Other,
}

const READ: RequestClass = RequestClass::by(OpenFile::POLICY);
const WRITE: RequestClass = RequestClass::by(WriteFile::POLICY);

/// The classes of `GET` and of `POST`, by URL path.
static OPERATIONS: LazyLock<HashMap<String, [RequestClass; 2]>> = LazyLock::new(|| {
    let mut all = HashMap::new();
    let mut note = |path: String, is_post: bool, class| {
        all.entry(path).or_insert([RequestClass::Other; 2])[usize::from(is_post)] = class;
    };
    note("/nexus.v1.Files/Read".into(), true, READ);
    note("/nexus.v1.Files/Write".into(), true, WRITE);
    for Served { row, policy, .. } in catalog() {
        let class = RequestClass::by(*policy);
        if class == RequestClass::Other {
            continue;
        }
        note(row.address.into(), row.verb == Verb::Post, class);
        note(format!("/nexus.v1.{}", row.method), true, class);
    }
    all
});

impl RequestClass {
    const fn by(policy: Policy) -> Self {
        match policy.retry {
            _ if policy.replica => Self::Read,
            Retry::WithKey => Self::Change,
            _ => Self::Other,
        }
    }

    pub(crate) fn of<B>(request: &http::Request<B>) -> Self {
        if crate::s3_request::is_s3(request) {
            return if request.method().is_safe() {
                Self::Read
            } else {
                Self::Other
            };
        }
        let path = request.uri().path();
        let path = split_zone(path).map_or(path, |(_, rest)| rest);
        match (
            request.method(),
            path.starts_with(FILES),
            OPERATIONS.get(path),
        ) {
            (&Method::GET | &Method::HEAD, true, _) => READ,
            (&Method::PUT | &Method::POST | &Method::PATCH | &Method::DELETE, true, _) => WRITE,
            (&Method::GET, _, Some([class, _])) | (&Method::POST, _, Some([_, class])) => *class,
            _ => Self::Other,
        }
    }
}

/// Returns the consistency level at which a request passes the read barrier.
pub(crate) fn consistency_of<B>(
    request: &http::Request<B>,
    known: Option<RequestClass>,
) -> Result<ConsistencyLevel> {
    let allowed = named(request.headers(), STALE_HEADER)?
        .map_or(Ok(0), str::parse)
        .map_err(|_| {
            Error::invalid(
                "the allowed staleness of a read must be a whole number of milliseconds, \
                 such as 2000",
            )
            .with("header", STALE_HEADER)
        })?;
    Ok(match known.unwrap_or_else(|| RequestClass::of(request)) {
        RequestClass::Read => ConsistencyLevel::behind_by(Duration::from_millis(allowed)),
        RequestClass::Change => ConsistencyLevel::of_change(),
        RequestClass::Other => ConsistencyLevel::now(),
    })
}
