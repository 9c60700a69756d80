//! Requests behind the routes that need no key.

use bytes::Bytes;
use nexus_api::EntryPage;
use nexus_kernel::Revision;

use super::requests;

requests! {
    CheckReady => Revision: "check_ready", Read [Zone];
    ListLinked => Option<EntryPage>: "list_linked", Read [Path(path)];
    TriggerWorkflow => u64: "trigger_workflow", Change [Zone];
}

/// Returns the newest revision if the stores answer and no other node has taken them over.
pub struct CheckReady;

/// Lists what a public link may show of a directory. Returns `None` for a file that the link may show.
pub struct ListLinked {
    /// The file or directory.
    pub path: String,
    /// Continue after the page that returned this cursor.
    pub cursor: Option<String>,
}

/// Starts a workflow, and returns the id of its run.
pub struct TriggerWorkflow {
    /// The secret in the workflow's URL.
    pub secret: String,
    /// The input of the run.
    pub body: Bytes,
    /// Requests with the same key start one run.
    pub key: Option<String>,
}
