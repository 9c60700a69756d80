//! The changes of a commit, in the form that an [`Authorizer`](crate::Authorizer) receives just
//! before the commit is sent.

/// One change of a commit that has not been sent yet.
#[derive(Clone, Copy, Debug)]
pub struct PendingChange<'a> {
    /// The absolute path, without symbolic links.
    pub path: &'a str,
    /// The inode that changes. The number of a new inode is never reused, even if the commit fails.
    pub inode: u64,
    /// What happens at the path.
    pub effect: Effect<'a>,
}

/// What a change does at its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Effect<'a> {
    /// An empty directory is created.
    CreatesDirectory,
    /// A removed directory is restored with its contents and its old inode.
    RestoresDirectory,
    /// A directory is moved here from the given path.
    MovesDirectory(&'a str),
    /// A directory is copied or forked here from the given path.
    CopiesDirectory(&'a str),
    /// A file or a symbolic link is created, copied, linked or moved here.
    PutsFile,
    /// The file, link or directory is removed.
    Removes,
    /// The content, attributes or metadata change.
    Modifies,
}
