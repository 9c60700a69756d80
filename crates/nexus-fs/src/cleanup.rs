//! Removes the history and contents that are no longer wanted, and verifies what remains.

pub(crate) mod deltas;
pub(crate) mod erase;
pub(crate) mod housekeeping;
pub(crate) mod maintenance;
pub(crate) mod manifests;
pub(crate) mod purge;
pub(crate) mod retained;
pub(crate) mod retention;
