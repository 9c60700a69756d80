//! Locks and work queues, with which callers take turns.

pub(crate) mod file_locks;
pub(crate) mod locks;
pub(crate) mod tasks;
