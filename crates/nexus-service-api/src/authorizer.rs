//! The [`Authorizer`] trait, which makes every access control decision.

use async_trait::async_trait;
use nexus_kernel::Result;

use crate::{Context, PendingChange, Place, Principal};

/// The name of the error context entry that marks the target of a denied request as hidden from the
/// caller. A caller that requested the target by path or inode is told that it does not exist.
pub const HIDDEN: &str = "hidden";

/// Decides every access. The filesystem calls the authorizer before each operation, and for each
/// entry that a listing, glob, grep or watch would return. Front ends call it for administrative
/// operations.
///
/// If the authorizer cannot decide, it returns an error, which is treated as a denial.
#[async_trait]
pub trait Authorizer: Send + Sync + 'static {
    /// Checks that `who` may perform `action` on `target`.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`, which names the request and the grant that would allow it.
    async fn authorize(&self, who: &Context, action: Action, target: Target<'_>) -> Result<()>;

    /// Returns, for each target in order, whether it is visible to `who`. Use this for filtering,
    /// where a denial is not an error.
    async fn visible(&self, who: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>>;

    /// Returns whether everything below `target` is visible to `who`, so that the subtree need not
    /// be filtered entry by entry. An implementation may return `false` when unsure.
    async fn sees_all_below(&self, who: &Context, target: Target<'_>) -> bool;

    /// Returns some inodes, such that everything below `directory` is visible to `who` except perhaps
    /// at and below those, and in forks below it. An implementation may return `None` when unsure.
    async fn barriers_below(&self, _who: &Context, _directory: Target<'_>) -> Option<Vec<u64>> {
        None
    }

    /// Returns whether these inodes in `directory` are all visible to `who`, so that they need not
    /// be filtered one by one. An implementation may return `false` when unsure.
    fn sees_entries(&self, who: &Context, directory: Target<'_>, entries: &[u64]) -> bool {
        let _ = (who, directory, entries);
        false
    }

    /// Returns whether [`admit`](Self::admit) needs to see a change. It is called for every change,
    /// so it must be cheap.
    fn guards(&self, change: &PendingChange<'_>) -> bool {
        let _ = change;
        false
    }

    /// Checks a commit just before it is sent. `changes` are those that [`guards`](Self::guards)
    /// selected, except changes in attached stores. An implementation may assign roles to new
    /// inodes before they exist. The commit can still fail afterwards.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` rejects the whole commit.
    async fn admit(&self, who: &Context, changes: &[PendingChange<'_>]) -> Result<()> {
        let _ = (who, changes);
        Ok(())
    }

    /// Returns the principal at the start of the chain of delegations that gave `who` its rights.
    fn delegator(&self, who: &Context) -> Option<Principal> {
        let _ = who;
        None
    }

    /// Returns whether [`restricts`](Self::restricts) can be true for any directory. The test must
    /// be fast. While it is false, nothing guards the paths of restricted directories.
    fn may_restrict(&self) -> bool {
        false
    }

    /// Returns whether one of these directories is restricted or denies access to a subject.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the result cannot be determined.
    fn restricts(&self, inodes: &[u64]) -> Result<bool> {
        let _ = inodes;
        Ok(false)
    }

    /// Returns whether a subject with access to a symbolic link's location could lack access to all
    /// or part of its target. `link` and `target` are the inodes on the two paths.
    ///
    /// # Errors
    ///
    /// Any error from reading the zone.
    async fn link_crosses_roles(
        &self,
        link: &[u64],
        target: &[u64],
        is_directory: bool,
    ) -> Result<bool> {
        let _ = (link, target, is_directory);
        Ok(false)
    }

    /// Checks an operation on a whole subtree: a copy, fork, merge, move, removal or restore. It is
    /// called in addition to [`authorize`](Self::authorize).
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the action is not allowed everywhere in the subtree.
    async fn authorize_below(
        &self,
        who: &Context,
        action: Action,
        target: Target<'_>,
    ) -> Result<()> {
        let _ = (who, action, target);
        Ok(())
    }

    /// Checks a directory before it is moved by copying and removing it, which gives everything in
    /// it new inode numbers.
    ///
    /// # Errors
    ///
    /// `Conflict` if the move would lose an access restriction.
    async fn check_renumbering(&self, target: Target<'_>) -> Result<()> {
        let _ = target;
        Ok(())
    }

    /// Returns whether `who`, who can write to `directory`, may change or delete a snapshot or
    /// workspace registration that `maker` created on it. It is not called for the creator or for
    /// an administrator.
    async fn may_override(&self, who: &Context, directory: &Place, maker: &str) -> Result<bool> {
        let _ = (who, directory, maker);
        Ok(true)
    }

    /// Returns warnings about subjects that gain read access to `from` when it is moved, copied,
    /// forked or linked to `to`. If the operation keeps the inode, that inode is the last of the
    /// inodes of `to`.
    async fn warn_of_new_readers(
        &self,
        from: Target<'_>,
        to: Target<'_>,
        is_directory: bool,
    ) -> Vec<String> {
        let _ = (from, to, is_directory);
        Vec::new()
    }

    /// Returns the subjects that [`warn_of_new_readers`](Self::warn_of_new_readers) names for `to`
    /// itself. A merge uses this, because it also reports them before anything has changed.
    async fn new_readers(&self, from: Target<'_>, to: Target<'_>) -> Result<Vec<String>> {
        let _ = (from, to);
        Ok(Vec::new())
    }

    /// Returns the directories below `directory` that are restricted or denied to someone, each with its
    /// path and the inodes whose roles apply to it.
    async fn restricted_below(&self, directory: Target<'_>) -> Result<Vec<(String, Vec<u64>)>> {
        let _ = directory;
        Ok(Vec::new())
    }

    /// Returns whether this authorizer applies the same rules to the files in a [run
    /// fork](crate::RunForkPath) as to their originals. If so, a run does not need rights to its
    /// entire directory, because whatever is hidden there is also hidden in the fork.
    fn guards_run_forks(&self) -> bool {
        false
    }

    /// Returns whether the permissions of `who` depend on [`Target::inodes`] and can change while
    /// the credential stays the same. Only then does the filesystem look up all inodes of a
    /// historical path, such as one in the log, and authorise each use of an open file.
    fn follows_inodes(&self, who: &Context) -> bool {
        let _ = who;
        false
    }
}

/// The kind of access that is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// See that the target exists, read its attributes, and list the visible entries of a
    /// directory.
    Stat,
    /// Read content, custom metadata or history.
    Read,
    /// Change content, attributes or custom metadata.
    Write,
    /// Add this entry to its directory.
    Create,
    /// Remove this entry from its directory.
    Delete,
    /// Perform administration that does not concern files, such as managing keys, settings and
    /// garbage collection.
    Administer,
}

impl Action {
    /// Returns the name of the action as it appears in error messages.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Stat => "stat",
            Self::Read => "read",
            Self::Write => "write",
            Self::Create => "create",
            Self::Delete => "delete",
            Self::Administer => "administer",
        }
    }
}

/// The file or directory to which access is requested.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// The absolute path, normalised.
    pub path: &'a str,
    /// The inode numbers on the path, from the root to the target, or to the nearest existing
    /// ancestor if the target does not exist. Policies that follow files through renames use these
    /// numbers.
    pub inodes: &'a [u64],
}
