//! Whether they may.

use async_trait::async_trait;
use nexus_kernel::Result;

use crate::{Context, PendingChange, Place, Principal};

/// The fact of a refusal that says that the caller is not to know of the target. Who asked for it by its
/// path or inode is told that it is not there.
pub const HIDDEN: &str = "hidden";

/// Decides every access. The filesystem asks it before it acts and for every entry that a
/// listing, a glob, a grep or a watch would show; doors ask it for administration.
///
/// An error means "could not decide" and is treated as a refusal.
#[async_trait]
pub trait Authorizer: Send + Sync + 'static {
    /// Refuses, or not.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`, with what was asked and which grant would allow it.
    async fn authorize(&self, who: &Context, action: Action, target: Target<'_>) -> Result<()>;

    /// Which of many targets are visible to `who`, in order. For filtering, where a refusal
    /// is no error.
    async fn visible(&self, who: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>>;

    /// Whether everything below `target` is visible to `who`, so that a subtree need not be
    /// filtered entry by entry. May answer `false` when unsure.
    async fn sees_all_below(&self, who: &Context, target: Target<'_>) -> bool;

    /// Whether these entries of a directory, by their inodes, are all visible to `who`, so that they need
    /// not be filtered one by one. May answer `false` when unsure.
    fn sees_entries(&self, who: &Context, directory: Target<'_>, entries: &[u64]) -> bool {
        let _ = (who, directory, entries);
        false
    }

    /// Whether [`admit`](Self::admit) has to see a change. Asked of every change, so it must be cheap.
    fn guards(&self, change: &PendingChange<'_>) -> bool {
        let _ = change;
        false
    }

    /// Asked just before a commit is sent, with the changes that this [`guards`](Self::guards), except those in
    /// mounted stores. It may give new inodes their roles before they exist. The commit can still fail.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` refuses the whole commit.
    async fn admit(&self, who: &Context, changes: &[PendingChange<'_>]) -> Result<()> {
        let _ = (who, changes);
        Ok(())
    }

    /// Who delegated their rights to `who`, at the start of the chain.
    fn delegator(&self, who: &Context) -> Option<Principal> {
        let _ = who;
        None
    }

    /// Whether one of these directories is restricted, or denies somebody.
    ///
    /// # Errors
    ///
    /// `Unavailable` if that is not known.
    fn restricts(&self, inodes: &[u64]) -> Result<bool> {
        let _ = inodes;
        Ok(false)
    }

    /// Whether somebody who may use the place of a symbolic link could be kept out of its target, or out of a part of it.
    /// Both are given by their inodes.
    ///
    /// # Errors
    ///
    /// Whatever the zone answers.
    async fn link_crosses_roles(
        &self,
        link: &[u64],
        target: &[u64],
        is_directory: bool,
    ) -> Result<bool> {
        let _ = (link, target, is_directory);
        Ok(false)
    }

    /// Asked besides [`authorize`](Self::authorize) before something is done to a directory with all below
    /// it at once: a copy, fork, merge, move, removal or restore.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if it is not allowed everywhere below.
    async fn authorize_below(
        &self,
        who: &Context,
        action: Action,
        target: Target<'_>,
    ) -> Result<()> {
        let _ = (who, action, target);
        Ok(())
    }

    /// Asked before a directory is moved by a copy and a removal, which gives all in it other inodes.
    ///
    /// # Errors
    ///
    /// `Conflict` if something that keeps people out would be lost by that.
    async fn check_renumbering(&self, target: Target<'_>) -> Result<()> {
        let _ = target;
        Ok(())
    }

    /// Whether `who`, who may write to `directory`, may change or end something that `maker` has put on it: a
    /// snapshot or a workspace registration. Not asked about the maker or an administrator.
    async fn may_override(&self, who: &Context, directory: &Place, maker: &str) -> Result<bool> {
        let _ = (who, directory, maker);
        Ok(true)
    }

    /// Warnings about who can newly read `from` once it is moved, copied, forked or linked to `to`. Where the
    /// inode stays the same, the inodes of `to` end with it.
    async fn warn_of_new_readers(
        &self,
        from: Target<'_>,
        to: Target<'_>,
        is_directory: bool,
    ) -> Vec<String> {
        let _ = (from, to, is_directory);
        Vec::new()
    }

    /// Whether this judges the files in a [run fork](crate::RunForkPath) as it judges their originals. Then a run
    /// needs no right on all that is below its directory: what is hidden there is hidden in the fork.
    fn guards_run_forks(&self) -> bool {
        false
    }

    /// Whether what `who` may do depends on [`Target::inodes`], and can change while their credential
    /// stays. Only then are all inodes looked up for a path of the past, as in the log, and is each use
    /// of an open file asked for.
    fn follows_inodes(&self, who: &Context) -> bool {
        let _ = who;
        false
    }
}

/// What is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// See that it exists, its attributes, and (of a directory) its visible entries.
    Stat,
    /// Read content, custom metadata or history.
    Read,
    /// Change content, attributes or custom metadata.
    Write,
    /// Add this entry to its directory.
    Create,
    /// Remove this entry from its directory.
    Delete,
    /// Manage keys, settings, garbage collection: nothing of the tree.
    Administer,
}

impl Action {
    /// The name as refusals print it.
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

/// What it is asked of.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// The absolute path, normalised.
    pub path: &'a str,
    /// The inode numbers from the root's down to the target's; down to its nearest existing
    /// ancestor's where the target does not exist. Policies that follow files through
    /// renames go by these.
    pub inodes: &'a [u64],
}
