//! Notification of commits made by other processes, so that a process can keep its caches of a
//! metastore up to date.

use crate::{Op, Revision};

/// A callback that receives the revision of a transaction, or `None` if the transaction was not
/// applied.
pub type AfterCommit = Box<dyn FnOnce(Option<Revision>) + Send>;

/// Receives the commits that other processes make to a [`Metastore`](crate::Metastore).
///
/// # Contract
///
/// * **Order.** The store calls [`before`](Self::before) before any read shows a transaction, and
///   calls the returned callback before it counts the transaction's revision as reached. It reports
///   transactions one at a time, in commit order.
/// * **Stopping.** After `before` returns `None`, reads either show the state before that
///   transaction or fail, and the store never again reports that it is up to date. To see newer
///   states, reopen the store.
/// * **No blocking.** Neither `before` nor the callback may block.
pub trait CommitObserver: Send + Sync + 'static {
    /// Announces operations that may be applied next. Returns `None` if the observer's in-memory
    /// state cannot be updated to match them.
    fn before(&self, ops: &[Op]) -> Option<AfterCommit>;
}
