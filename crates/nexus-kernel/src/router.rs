//! The [`VfsRouter`] trait: a table that maps path prefixes to targets.

use crate::Result;

/// A routing table of [`Mount`] entries.
///
/// Mount points are absolute, normalised paths (`/`, `/a/b`). A path is routed to the entry with
/// the longest mount point that is the path itself or one of its ancestors. Paths are compared by
/// whole components, so `/ab` is not below `/a`.
///
/// # Errors
///
/// `AlreadyExists` when adding an entry at a mount point that is in use, `NotFound` when no entry
/// matches a removal or a lookup, and `InvalidArgument` for a relative or unnormalised path.
pub trait VfsRouter: Send + Sync + 'static {
    /// Adds an entry. Every lookup that begins after this call returns sees it.
    ///
    /// # Errors
    /// See [`VfsRouter`].
    fn add(&self, mount: Mount) -> Result<()>;

    /// Removes and returns the entry at exactly this mount point.
    ///
    /// # Errors
    /// See [`VfsRouter`].
    fn remove(&self, point: &str) -> Result<Mount>;

    /// Returns all entries, ordered by mount point.
    fn list(&self) -> Vec<Mount>;

    /// Returns the entry that a path is routed to, and the rest of the path below its mount point.
    ///
    /// # Errors
    /// See [`VfsRouter`].
    fn resolve(&self, path: &str) -> Result<Routed>;
}

/// An entry of a [`VfsRouter`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// The mount point, as an absolute normalised path.
    pub point: String,
    /// The name of the target: a zone or an external store.
    pub target: String,
    /// Whether writes below the mount point are rejected.
    pub read_only: bool,
}

/// The result of routing a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Routed {
    /// The matching entry.
    pub mount: Mount,
    /// The absolute path inside the target. It is `/` for the mount point itself.
    pub rest: String,
}
