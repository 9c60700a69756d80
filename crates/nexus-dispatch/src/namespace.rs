//! Routing by path.

use std::sync::Arc;

use nexus_api::{Right, Routing, StatPath, Verb, ask};
use nexus_kernel::{Error, Kind, Result};

use crate::requests::CheckAdministrator;
use crate::{Answering, AnyRequest, Caller, Dispatcher};

/// Where a node shows its settings and its state as files.
pub const SYSTEM_DIRECTORY: &str = "/__sys__";

/// A zone, and the read-only subtree [`SYSTEM_DIRECTORY`] that another dispatcher answers for.
///
/// Only administrators see the subtree, and only while the zone has nothing of that name. It has no history: a request for
/// the past goes to the zone.
pub struct Namespace {
    zone: Arc<dyn Dispatcher>,
    system: Arc<dyn Dispatcher>,
}

impl Namespace {
    /// `system` has its files at the paths under which they are shown.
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
            // The change would store a real directory of that name, which would hide the subtree.
            let message = "/__sys__ is read-only, and its files can only be read, not copied or linked; \
                           change a setting in the node's configuration, and restart it";
            Err(Error::denied(message).with("path", path.escape_debug()))
        })
    }
}

/// An operation that is routed by what lies below a path, such as an undo, only changes what the zone has there.
fn changes_its_paths(request: &AnyRequest) -> bool {
    let reads = request.row.verb == Verb::Get || request.row.right == Right::Read;
    !reads && request.policy.routing != Routing::Below
}
