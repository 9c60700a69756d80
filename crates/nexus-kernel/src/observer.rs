//! Commits that a process has not made itself, for what it keeps in memory of a store.

use crate::{Op, Revision};

/// To be called with the revision of a transaction, or with none if it did not apply.
pub type AfterCommit = Box<dyn FnOnce(Option<Revision>) + Send>;

/// Is told of the commits that come to a [`Metastore`](crate::Metastore) from elsewhere.
///
/// # Contract
///
/// * **Around.** [`before`](Self::before) is called before any read shows a transaction, and what it answers before the store
///   counts that transaction as reached. They come one at a time, in the order of the commits.
/// * **No further.** Once it has answered `None`, reads show the state before that transaction or fail, and the store never
///   again says that it is up to date. Who wants newer states opens it anew.
/// * **Quick.** Neither call may block.
pub trait CommitObserver: Send + Sync + 'static {
    /// These operations may be applied now. `None` if what is in memory cannot follow them.
    fn before(&self, ops: &[Op]) -> Option<AfterCommit>;
}
