//! The workflows that led to a change, as one reader may know them.

use nexus_fs::{At, Session};
use nexus_service_api::Action;

use crate::ground::administers;

/// Stands for a workflow that the reader may not read. It keeps the length of the chain, which is what stops circles.
const HIDDEN: &str = "(hidden)";

pub(crate) async fn seen_by(files: &Session, mut causes: Vec<String>) -> Vec<String> {
    if causes.is_empty() || administers(files).await {
        return causes;
    }
    for cause in &mut causes {
        // It has to exist: once a restricted directory is deleted, nothing says that its paths were hidden.
        if files.stat(cause, At::Latest).await.is_err()
            || files.check_may(Action::Read, cause).await.is_err()
        {
            HIDDEN.clone_into(cause);
        }
    }
    causes
}
