//! What a client has read, where no session of the protocol remembers it.
//!
//! Protocol 2026-07-28 has no sessions. A client can name its conversation in a header instead, as `nexus mcp` does
//! with a name for its process. A key is not enough: two conversations with one key have read different things.

use std::sync::Arc;

use http::HeaderMap;
use nexus_kernel::{Error, Result};
use nexus_service_api::Context;
use parking_lot::Mutex;

use crate::SESSIONS_MAX;
use crate::endpoint::SESSION;
use crate::profile::Profile;
use crate::seen::Seen;
use crate::shares::{self, Shares};

const CONVERSATION: &str = "x-nexus-conversation";
const NAME_BYTES_MAX: usize = 256;

/// By owner and name.
#[derive(Default)]
pub(crate) struct Conversations(Mutex<Shares<(String, Vec<u8>), Seen>>);

impl Conversations {
    /// What the sender of a request has read; none if nothing links this request to earlier ones.
    pub(crate) fn of(
        &self,
        context: &Context,
        headers: &HeaderMap,
        profile: Profile,
        session: &Arc<Seen>,
    ) -> Result<Option<Arc<Seen>>> {
        let name = match (headers.get(CONVERSATION), &context.session) {
            (Some(name), _) if (1..=NAME_BYTES_MAX).contains(&name.len()) => name.as_bytes(),
            (Some(_), _) => {
                let error = Error::invalid("the name of a conversation must have 1 to 256 bytes");
                return Err(error.with("header", CONVERSATION));
            }
            (None, _) if headers.contains_key(SESSION) => return Ok(Some(Arc::clone(session))),
            (None, Some(run)) => run.as_bytes(),
            // `write_file` takes no etag and replaces unread files, so the key's reads can only make it safer.
            (None, None) if profile == Profile::Filesystem => &[],
            (None, None) => return Ok(None),
        };
        let owner = shares::owner(context);
        let key = (owner.clone(), name.to_vec());
        let mut all = self.0.lock();
        let seen = all.get(&key).unwrap_or_else(|| all.insert(key, owner));
        all.evict(SESSIONS_MAX);
        Ok(Some(seen))
    }
}
