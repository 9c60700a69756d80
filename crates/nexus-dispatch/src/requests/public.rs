//! The requests behind the HTTP routes that need no API key: readiness checks, public links and
//! workflow triggers.

use bytes::Bytes;
use nexus_api::{EntryPage, LinkCheck, LinkTarget};
use nexus_kernel::Revision;

use super::requests;

requests! {
    CheckReady => Revision: "check_ready", Read [Zone; Stays];
    ListLinked => Option<EntryPage>: "list_linked", Read [Path(path); Crosses];
    FindLinkTarget => LinkTarget: "find_link_target", Read [Path(path); FansOut];
    CheckTrigger => (): "check_trigger", Change [Zone; Stays];
    TriggerWorkflow => Option<u64>: "trigger_workflow", Change [Zone; Stays];
}

/// Returns the latest revision, if the stores respond and no other node has taken them over.
pub struct CheckReady;

/// Lists the entries of a directory that a public link may show. Returns `None` if the path is a
/// file that the link may show.
#[derive(Clone)]
pub struct ListLinked {
    /// The file or directory.
    pub path: String,
    /// Continue after the page that returned this cursor.
    pub cursor: Option<String>,
}

/// Describes what a public link to a path shows.
#[derive(Clone)]
pub struct FindLinkTarget {
    /// The file or directory.
    pub path: String,
    /// What to check.
    pub check: LinkCheck,
}

/// Fails with `NotFound` unless a workflow's URL contains this secret.
pub struct CheckTrigger(pub String);

/// Starts a workflow, and returns the id of the execution. A ping starts nothing.
pub struct TriggerWorkflow {
    /// The secret in the workflow's URL.
    pub secret: String,
    /// The input of the execution.
    pub body: Bytes,
    /// An idempotency key. Requests with the same key start only one execution.
    pub key: Option<String>,
    /// Whether the body is a URL-encoded form.
    pub is_form: bool,
    /// The value of `X-GitHub-Event`.
    pub event: Option<String>,
    /// The value of `X-Hub-Signature-256`.
    pub signature: Option<String>,
}
