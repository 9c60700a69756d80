//! A session whose change is made once, however often it is asked for.

use std::sync::Arc;

use nexus_kernel::{Durability, Result, Revision};
use nexus_tree::Compiled;
use nexus_tree::receipts::Receipt;

use crate::session::Session;
use crate::steps::Step;
use crate::types::{At, Changed};

impl Session {
    /// The same caller, for one change of contents, names, attributes or metadata, or one batch. If a change with this `key` was
    /// committed within [`RECEIPTS_LAST`](crate::RECEIPTS_LAST), it is not made again, and answers as it did then. `request` says in
    /// any way what is asked: with another, or another content, the key is refused as `InvalidArgument`.
    ///
    /// A tree in a mounted store is moved and removed file by file, and that is not recognised.
    #[must_use]
    pub fn once(&self, key: &str, request: &[u8]) -> Self {
        let receipt = Receipt::new(&self.zone.tree, self.context(), key, request);
        Self {
            receipt: Some(Arc::new(receipt)),
            ..self.clone()
        }
    }

    /// For a change that takes several commits.
    pub(crate) fn any_number_of_times(&self) -> Self {
        Self {
            receipt: None,
            note: None,
            ..self.clone()
        }
    }

    /// The state on which this change was made, if it was. Asked after a read of the newest state, which may have shown it.
    pub(crate) async fn made_on(&self) -> Result<Option<At>> {
        let Some(receipt) = &self.receipt else {
            return Ok(None);
        };
        let made = receipt.find(&self.zone.tree).await?;
        Ok(made.map(|made| At::Revision(Revision(made.revision.0 - 1))))
    }

    /// Reads the state that this change is made on: the newest, or the one that it was made on before.
    pub(crate) async fn read_base<T, F>(&self, read: impl Fn(At) -> F) -> Result<Result<T>>
    where
        F: Future<Output = Result<T>>,
    {
        let newest = read(At::Latest).await;
        Ok(match self.made_on().await? {
            Some(then) => read(then).await,
            None => newest,
        })
    }

    /// Runs the steps of the change that was asked for.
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
        let mut changed = self.run_all(&[step], durability).await?;
        Ok(changed.pop().expect("one step has one result"))
    }
}
