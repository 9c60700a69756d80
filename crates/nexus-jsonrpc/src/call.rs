//! The context of one JSON-RPC call ([`Call`]) and its result ([`Reply`]).

use std::sync::Arc;

use nexus_api::{At, Precondition, Stat, StatPath, ask};
use nexus_dispatch::{Request, ZoneClient, expected_etag};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::{Clock, Entropy, Principal};
use serde::{Deserialize, Serialize};

use crate::error::RpcError;

/// The return type of a method.
pub(crate) type Outcome = Result<Reply, RpcError>;

/// The parameters of a method that has none.
#[derive(Deserialize)]
pub(crate) struct NoParameters {}

/// The parameters of a method that takes only a path.
#[derive(Deserialize)]
pub(crate) struct OnlyPath {
    pub(crate) path: String,
}

/// A function that returns whether the client already has the content with the given etag.
pub type IsCached = Box<dyn Fn(Option<&str>) -> Result<bool> + Send + Sync>;

/// The context that a method receives.
pub struct Call {
    /// The client through which the method reaches the zone, with the caller's rights.
    pub zone: ZoneClient,
    /// The node's clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness for the names of memories.
    pub entropy: Arc<dyn Entropy>,
    /// The maximum number of entries in one response.
    pub entries_max: usize,
    /// The maximum number of content bytes in one response.
    pub bytes_max: usize,
    /// The caller's API key, which sandboxes need. It is `None` if the credential is a cookie.
    pub bearer: Option<String>,
    /// The check for the `If-None-Match` header, if the request has one.
    pub is_cached: Option<IsCached>,
}

impl Call {
    pub(crate) fn run<R: Request>(&self, request: R) -> impl Future<Output = Result<R::Answer>> {
        self.zone.call(request)
    }

    /// Collects all pages. `request` takes a cursor, and `split` returns a page's items and the
    /// next cursor.
    pub(crate) async fn all_pages<R: Request, T>(
        &self,
        request: impl Fn(Option<String>) -> R,
        split: impl Fn(R::Answer) -> (Vec<T>, Option<String>),
    ) -> Result<Vec<T>> {
        let (mut all, mut cursor) = (Vec::new(), None);
        loop {
            let (items, next) = split(self.run(request(cursor)).await?);
            all.extend(items);
            self.check_entries(all.len())?;
            if next.is_none() {
                return Ok(all);
            }
            cursor = next;
        }
    }

    pub(crate) async fn stat(&self, path: &str, at: At) -> Result<Stat> {
        let path = path.to_owned();
        self.run(ask!(StatPath { path, at })).await
    }

    pub(crate) fn caller(&self) -> &Principal {
        &self.zone.context().principal
    }

    /// Returns whether `name` identifies the caller, in the form `ada` or `user:ada`.
    pub(crate) fn is_caller(&self, name: &str) -> bool {
        name == self.caller().id || name == self.caller().actor()
    }

    /// Returns the precondition that the parameters of a write specify. `force` overrides the other
    /// parameters.
    pub(crate) async fn precondition(
        &self,
        path: &str,
        if_match: Option<String>,
        create_only: bool,
        force: bool,
    ) -> Result<Precondition> {
        if force {
            return Ok(Precondition::None);
        }
        if create_only && if_match.is_some() {
            return Err(Error::invalid(
                "`if_match` and `if_none_match` contradict each other; send one",
            ));
        }
        Ok(match self.if_match(path, if_match).await? {
            Some(etag) => Precondition::Etag(etag),
            None if create_only => Precondition::Absent,
            None => Precondition::None,
        })
    }

    /// Validates the etag that a call expects the file to have.
    ///
    /// A malformed etag is rejected as a conflict that includes the current etag, because Python
    /// clients display it.
    pub(crate) async fn if_match(
        &self,
        path: &str,
        etag: Option<String>,
    ) -> Result<Option<String>> {
        let expected = match etag {
            Some(etag) if expected_etag(&etag).is_err() => etag,
            possible => return Ok(possible),
        };
        let stat = self.stat(path, At::latest()).await?;
        let error = Error::conflict(
            "the file's etag does not match; read the file again and redo the change",
        )
        .with("path", path)
        .with("expected_etag", expected);
        Err(match stat.etag {
            Some(current) => error.with("current_etag", current),
            None => error,
        })
    }

    /// Fails if a response would have too many entries.
    pub(crate) fn check_entries(&self, count: usize) -> Result<()> {
        if count <= self.entries_max {
            return Ok(());
        }
        let message = "the response has too many entries; request fewer at a time";
        Err(Error::limit(message).with("entries_max", self.entries_max))
    }

    /// Fails if a response would have too many bytes of content.
    pub(crate) fn check_bytes(&self, bytes: usize) -> Result<()> {
        let most = self.bytes_max;
        if bytes <= most {
            return Ok(());
        }
        Err(Error::limit("the response is too large; read less at a time").with("bytes_max", most))
    }
}

/// The result of a call.
pub struct Reply {
    /// The result as JSON, or `None` if the client already has the requested content.
    pub json: Option<Vec<u8>>,
    /// The etag of the file that was read.
    pub etag: Option<String>,
}

impl Reply {
    pub(crate) fn of(value: &impl Serialize) -> Outcome {
        let json = Some(serde_json::to_vec(value).map_err(unwritable)?);
        Ok(Self { json, etag: None })
    }
}

fn unwritable(error: serde_json::Error) -> Error {
    let failed = Error::unavailable("cannot encode the response as JSON");
    failed.because(error).outcome_unknown()
}

/// Converts `NotFound` to `None`, because Python clients expect `null` or `false` for a missing
/// item.
pub(crate) fn if_found<T>(found: Result<T>) -> Result<Option<T>> {
    match found {
        Err(error) if error.kind() == Kind::NotFound => Ok(None),
        found => found.map(Some),
    }
}
