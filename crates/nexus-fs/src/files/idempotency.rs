//! Idempotency keys: a `Session` whose change is applied only once, however often it is requested.

use std::sync::Arc;

use nexus_kernel::{Durability, Result, Revision};
use nexus_tree::Compiled;
use nexus_tree::receipts::{self, Receipt};

use crate::session::Session;
use crate::steps::Step;
use crate::types::{At, Changed};
use crate::zone::Zone;

/// These carry the idempotency receipts of one copy of a zone over to the copy that replaces it.
#[doc(hidden)]
#[nexus_macros::compile_once]
impl Zone {
    /// Returns a page of the names of the receipts. It is empty only at the end.
    pub async fn receipts(&self, after: Option<String>) -> Result<Vec<String>> {
        receipts::names(&self.synchronised_tree(), after).await
    }

    /// Stores such a page. A retry of those requests then fails, and says that it has been applied.
    pub async fn adopt_receipts(&self, names: Vec<String>) -> Result<()> {
        receipts::adopt(&self.synchronised_tree(), names).await
    }
}

impl Session {
    /// Returns a `Session` for the same caller that makes one change idempotent: a change of
    /// contents, names, attributes or metadata, or one batch.
    ///
    /// If a change with this `key` was committed within [`RECEIPTS_LAST`](crate::RECEIPTS_LAST), it
    /// is not applied again and the original result is returned. `request` is any description of
    /// the request. Reusing the key with a different `request` or content fails with
    /// `InvalidArgument`.
    ///
    /// A tree in an attached store is moved and removed file by file, so repeating that is not
    /// detected.
    #[must_use]
    pub fn once(&self, key: &str, request: &[u8]) -> Self {
        let receipt = Receipt::new(&self.zone.tree, self.context(), key, request);
        Self {
            receipt: Some(Arc::new(receipt)),
            ..self.clone()
        }
    }

    /// Returns the revision at which this zone alone applied the caller's change with this key. It may
    /// miss the latest commits.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    #[doc(hidden)]
    #[nexus_macros::compile_once]
    pub async fn idempotency_key_used_at(&self, key: &str) -> Result<Option<Revision>> {
        let receipt = Receipt::new(&self.zone.tree, self.context(), key, &[]);
        receipt.used_alone_at(&self.zone.tree).await
    }

    /// Returns a `Session` without an idempotency key, progress record or expected contents, for a
    /// change that takes several commits.
    pub(crate) fn without_idempotency(&self) -> Self {
        Self {
            receipt: None,
            note: None,
            expected: None,
            ..self.clone()
        }
    }

    /// Returns the state that this change was applied to, if it has already been committed. Call it
    /// after reading the newest state, which may already include the change.
    pub(crate) async fn committed_base(&self) -> Result<Option<At>> {
        let Some(receipt) = &self.receipt else {
            return Ok(None);
        };
        let made = receipt.find(&self.zone.tree).await?;
        Ok(made.map(|made| At::Revision(Revision(made.revision.0 - 1))))
    }

    /// Reads the state that this change applies to: the newest state or, if the change has already
    /// been committed, the state just before it.
    pub(crate) async fn read_base<T, F>(&self, read: impl Fn(At) -> F) -> Result<Result<T>>
    where
        F: Future<Output = Result<T>>,
    {
        let newest = read(At::Latest).await;
        Ok(match self.committed_base().await? {
            Some(then) => read(then).await,
            None => newest,
        })
    }

    /// Runs the steps of the requested change, with this `Session`'s idempotency key and progress
    /// record.
    pub(crate) fn run_all<'a>(
        &'a self,
        steps: &'a [Step],
        durability: Durability,
    ) -> Compiled<'a, Vec<Changed>> {
        self.caller.run_once(
            steps,
            durability,
            self.receipt.as_deref(),
            self.note.as_deref(),
        )
    }

    #[nexus_macros::declare_send]
    pub(crate) async fn run(&self, step: Step, durability: Durability) -> Result<Changed> {
        let steps = [self.if_as_expected(step)];
        let mut changed = self.run_all(&steps, durability).await?;
        Ok(changed.pop().expect("one step has one result"))
    }
}
