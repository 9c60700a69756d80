//! Filters the chain of workflows that caused a change, so that a caller sees only the paths of
//! workflows that it may read.

use nexus_fs::{At, Session};
use nexus_service_api::Action;

use crate::context::administers;

/// The placeholder for a workflow that the caller may not read. Replacing the entry instead of
/// removing it preserves the length of the chain, which is used to stop cycles.
const HIDDEN: &str = "(hidden)";

pub(crate) async fn seen_by(files: &Session, mut causes: Vec<String>) -> Vec<String> {
    if causes.is_empty() || administers(files).await {
        return causes;
    }
    for cause in &mut causes {
        // The file must also still exist: after a restricted directory is deleted, no record shows
        // that its paths were hidden.
        if files.stat(cause, At::Latest).await.is_err()
            || files.check_may(Action::Read, cause).await.is_err()
        {
            HIDDEN.clone_into(cause);
        }
    }
    causes
}
