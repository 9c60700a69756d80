//! Tracks which files a client has read when there is no MCP connection to hold that state.
//!
//! MCP 2026-07-28 is stateless. A client can instead name its conversation in a header, as
//! `nexus mcp` does with one name per process. The API key alone is not enough, because two
//! conversations that share a key have read different files.

use std::sync::Arc;

use http::HeaderMap;
use nexus_kernel::{Error, Result};
use nexus_service_api::Context;
use parking_lot::Mutex;

use crate::SESSIONS_MAX;
use crate::endpoint::SESSION;
use crate::fair_map::{self, FairMap};
use crate::profile::Profile;
use crate::read_history::ReadHistory;

const CONVERSATION: &str = "x-nexus-conversation";
const NAME_BYTES_MAX: usize = 256;

/// The read history of each conversation, keyed by owner and conversation name.
#[derive(Default)]
pub(crate) struct Conversations(Mutex<FairMap<(String, Vec<u8>), ReadHistory>>);

impl Conversations {
    /// Returns the read history of a request's sender, or `None` if nothing links the request to
    /// earlier requests.
    pub(crate) fn of(
        &self,
        context: &Context,
        headers: &HeaderMap,
        profile: Profile,
        session: &Arc<ReadHistory>,
    ) -> Result<Option<Arc<ReadHistory>>> {
        let name = match (headers.get(CONVERSATION), &context.session) {
            (Some(name), _) if (1..=NAME_BYTES_MAX).contains(&name.len()) => name.as_bytes(),
            (Some(_), _) => {
                let error = Error::invalid("a conversation name must be 1 to 256 bytes long");
                return Err(error.with("header", CONVERSATION));
            }
            (None, _) if headers.contains_key(SESSION) => return Ok(Some(Arc::clone(session))),
            (None, Some(run)) => run.as_bytes(),
            // Share one history per key. `write_file` takes no etag and replaces unread files, so
            // knowing the key's reads can only make it safer.
            (None, None) if profile == Profile::Filesystem => &[],
            (None, None) => return Ok(None),
        };
        let owner = fair_map::owner(context);
        let key = (owner.clone(), name.to_vec());
        let mut all = self.0.lock();
        let seen = all.get(&key).unwrap_or_else(|| all.insert(key, owner));
        all.evict(SESSIONS_MAX);
        Ok(Some(seen))
    }
}
