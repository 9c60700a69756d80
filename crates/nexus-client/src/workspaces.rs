//! Workspaces, forks and merges.

use futures::stream::BoxStream;
use nexus_api::{
    Changed, Fork, ForkOptions, GetWorkspace, ListForks, ListWorkspaces, MakeFork, Merge,
    MergeOptions, MergeReport, NewWorkspace, RegisterWorkspace, UnregisterWorkspace, Workspace,
    ask,
};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::options::millis;
use crate::paging::all_pages;

#[compile_once]
impl Client {
    /// Registers a directory as a workspace. The registration follows it where it moves.
    ///
    /// # Errors
    ///
    /// `AlreadyExists`, `NotFound`, `WrongType` for a file, `LimitExceeded`, `InvalidArgument`.
    pub async fn register_workspace(&self, path: &str, new: NewWorkspace) -> Result<Workspace> {
        let ask = ask!(RegisterWorkspace {
            path: path.to_owned(),
            ttl_ms: new.ttl.map(millis),
            ..new.{name, description, tags, metadata, session}
        });
        self.call(ask).await
    }

    /// Ends the registration of a workspace; the directory stays. Answers what it was.
    ///
    /// # Errors
    ///
    /// `NotFound` for a directory that is not registered.
    pub async fn unregister_workspace(&self, path: &str) -> Result<Workspace> {
        let path = path.to_owned();
        self.call(ask!(UnregisterWorkspace { path })).await
    }

    /// What is registered of a directory.
    ///
    /// # Errors
    ///
    /// `NotFound` for a directory that is not registered.
    pub async fn workspace(&self, path: &str) -> Result<Workspace> {
        let path = path.to_owned();
        self.call(ask!(GetWorkspace { path })).await
    }

    /// The workspaces that the caller may see.
    #[must_use]
    pub fn workspaces(&self) -> BoxStream<'static, Result<Workspace>> {
        all_pages!(self, ListWorkspaces::default(), workspaces)
    }

    /// Makes `to` a fork of the directory `from`. Content is not copied, and the size of the
    /// directory does not matter.
    ///
    /// # Errors
    ///
    /// `NotFound`, `AlreadyExists`, `WrongType` for a file.
    pub async fn fork(&self, from: &str, to: &str, options: ForkOptions) -> Result<Changed> {
        let ask = ask!(MakeFork {
            from: from.to_owned(),
            to: to.to_owned(),
            ..options.{parents, durability}
        });
        self.call(ask).await
    }

    /// The forks that the caller may see: of one directory, or all.
    #[must_use]
    pub fn forks(&self, of: Option<String>) -> BoxStream<'static, Result<Fork>> {
        all_pages!(self, ask!(ListForks { of }), forks)
    }

    /// Merges what changed in a fork into the directory that it is of, in one commit or not at
    /// all: with a conflict that the strategy does not decide, nothing is changed.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for what is no fork or is not related, `NotFound`, `LimitExceeded`.
    pub async fn merge(&self, fork: &str, options: MergeOptions) -> Result<MergeReport> {
        let ask = ask!(Merge {
            fork: fork.to_owned(),
            ..options.{into, strategy, dry_run, durability}
        });
        self.call(ask).await
    }
}
