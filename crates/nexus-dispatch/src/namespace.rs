//! The dispatcher that routes each request by its path, to either the zone or the `/__sys__`
//! subtree.

use std::sync::Arc;

use nexus_api::{Right, Routing, StatPath, Verb, ask};
use nexus_kernel::{Error, Kind, Result};

use crate::requests::CheckAdministrator;
use crate::{Answering, AnyRequest, Caller, Dispatcher};

/// The directory in which a node exposes its settings and state as files.
pub const SYSTEM_DIRECTORY: &str = "/__sys__";

/// A dispatcher that combines a zone with the read-only subtree [`SYSTEM_DIRECTORY`], which a
/// second dispatcher serves.
///
/// Only administrators see the subtree, and only while the zone has no entry with that name. The
/// subtree has no history, so requests for past states go to the zone.
pub struct Namespace {
    zone: Arc<dyn Dispatcher>,
    system: Arc<dyn Dispatcher>,
}

impl Namespace {
    /// Combines the two dispatchers. `system` receives full paths, including the
    /// [`SYSTEM_DIRECTORY`] prefix.
    #[must_use]
    pub fn new(zone: Arc<dyn Dispatcher>, system: Arc<dyn Dispatcher>) -> Self {
        Self { zone, system }
    }

    async fn shows_system_files(&self, caller: &Caller) -> Result<bool> {
        let check = AnyRequest::new(CheckAdministrator);
        match self.zone.dispatch(caller, check).await {
            Err(error) if error.kind() == Kind::PermissionDenied => return Ok(false),
            checked => checked?,
        };
        let (path, no_follow) = (SYSTEM_DIRECTORY.to_owned(), true);
        let stat = AnyRequest::new(ask!(StatPath { path, no_follow }));
        match self.zone.dispatch(caller, stat).await {
            Err(error) if error.kind() == Kind::NotFound => Ok(true),
            stored => stored.map(|_| false),
        }
    }
}

impl Dispatcher for Namespace {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        let Some(path) = request.path_within(SYSTEM_DIRECTORY).map(str::to_owned) else {
            return self.zone.dispatch(caller, request);
        };
        Box::pin(async move {
            let reads = request.reads_present();
            if !(reads || changes_its_paths(&request)) || !self.shows_system_files(caller).await? {
                return self.zone.dispatch(caller, request).await;
            }
            if reads {
                return self.system.dispatch(caller, request).await;
            }
            // The change would create a real directory with that name, which would hide the
            // subtree.
            let message = "/__sys__ is read-only, and its files cannot be copied or linked; to change a \
                 setting, edit the node's configuration and restart the node";
            Err(Error::denied(message).with("path", path.escape_debug()))
        })
    }
}

/// Returns whether the request writes to the paths that it names. An operation that applies to
/// everything below a path, such as an undo, does not count, because it changes only what the zone
/// stores there.
fn changes_its_paths(request: &AnyRequest) -> bool {
    let reads = request.row.verb == Verb::Get || request.row.right == Right::Read;
    !reads && request.policy.routing != Routing::Below
}
