//! What a node that was restored as a copy has in place of its outgoing connections.

use async_trait::async_trait;
use nexus_kernel::{Error, Result};

use crate::outbound::{HttpAnswer, HttpClient, HttpRequest};

/// Returns the error with which a copy refuses to use `what`.
#[must_use]
pub fn detached_copy(what: &str) -> Error {
    Error::denied(format!(
        "this node was restored with --copy, so it is detached from {what}; use the original node, or \
         replace that by restoring its backup without --copy"
    ))
}

/// An HTTP client that sends nothing.
pub struct DetachedHttp;

#[async_trait]
impl HttpClient for DetachedHttp {
    fn check(&self, _url: &str) -> Result<()> {
        Err(detached_copy("other servers"))
    }

    async fn send(&self, _request: HttpRequest) -> Result<HttpAnswer> {
        Err(detached_copy("other servers"))
    }
}
