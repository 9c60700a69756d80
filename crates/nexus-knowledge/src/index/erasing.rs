//! Removes erased files from the search index and from the store of parsed texts and vectors.

use nexus_fs::Erased;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use tokio::time::Instant;

use super::WaitPolicy;
use crate::Knowledge;

#[compile_once]
impl Knowledge {
    /// Drops the index entries, parsed texts and vectors of erased files, and of all other contents
    /// that no longer belong to any file.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the store cannot be written, or if the index does not catch up.
    pub async fn erase(&self, erased: &Erased) -> Result<()> {
        self.index.forget(erased).await?;
        if !self.index.texts.is_stored() {
            return Ok(());
        }
        // Sweep the whole store, because the hashes of versions that retention or an interrupted
        // erasure removed are no longer known.
        self.start()?;
        let wanted = Some(erased.revision);
        self.index
            .wait(Instant::now() + WaitPolicy::MOST, |progress| {
                progress.revision >= wanted || progress.problem.is_some()
            })
            .await;
        if self.index.progress.borrow().revision < wanted {
            return Err(Error::unavailable(
                "the search index has not caught up; see the node's log for the cause",
            ));
        }
        self.index.sweep_store().await
    }
}
