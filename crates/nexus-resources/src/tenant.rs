//! Identifies whom the current task works for.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use tokio::task::futures::TaskLocalFuture;

tokio::task_local! {
    static CURRENT: Tenant;
}

/// A key within a zone. The default stands for the node itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tenant {
    pub(crate) zone: usize,
    pub(crate) key: u64,
    /// The id of the memory budget of its node, or 0.
    pub(crate) budget: usize,
}

impl Tenant {
    /// Creates a tenant from values that identify its zone in this process, and its key in that zone.
    pub fn new(zone: usize, key: impl Hash) -> Self {
        let key = BuildHasherDefault::<DefaultHasher>::new().hash_one(key);
        Self {
            zone,
            key,
            budget: 0,
        }
    }

    /// Returns the tenant of the innermost [`scope`](Self::scope), or the default outside of any.
    #[must_use]
    pub fn current() -> Self {
        CURRENT.try_with(|it| *it).unwrap_or_default()
    }

    /// Charges `work` to this tenant. A task that `work` spawns needs a scope of its own.
    pub fn scope<F: Future>(self, work: F) -> TaskLocalFuture<Self, F> {
        CURRENT.scope(self, work)
    }

    /// Works like [`scope`](Self::scope), for code that does not wait.
    pub fn sync_scope<T>(self, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(self, work)
    }
}
