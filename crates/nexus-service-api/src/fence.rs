//! Fencing tokens, which make a change conditional on a lease still being held.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use nexus_kernel::{Error, Result};

/// The maximum number of fences in one request.
pub const FENCES_MAX: usize = 8;

/// A lease that must still be held when a change is committed, identified by its token and its
/// resource. It stops a holder that was paused beyond the end of its lease from writing, as
/// described in Kleppmann's "How to do distributed locking". Nexus checks the token as part of the
/// commit itself.
///
/// A fence is not a credential. It can only prevent a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The token that was returned when the lease was granted.
    pub token: u64,
    /// The locked resource: `/a/path`, `ino:42` or `name:deploy`.
    pub resource: Arc<str>,
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.token, self.resource)
    }
}

impl FromStr for Fence {
    type Err = Error;

    /// Parses `TOKEN RESOURCE`.
    fn from_str(text: &str) -> Result<Self> {
        let fence = text.parse::<nexus_api::Fence>().map_err(|_| {
            let shown: String = text.chars().take(100).collect();
            Error::invalid(
                "invalid fence; expected a lease token and the locked resource, like \
                 `4711 /docs/a.txt` or `4711 name:deploy`",
            )
            .with("given", shown.escape_debug())
        })?;
        Ok(Self {
            token: fence.token,
            resource: fence.resource.into(),
        })
    }
}

#[cfg(test)]
mod tests;
