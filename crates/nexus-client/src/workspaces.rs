//! Client methods that register workspaces, fork directories and merge forks.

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
    /// Registers a directory as a workspace. The registration follows the directory if it is moved.
    ///
    /// # Errors
    ///
    /// Returns `AlreadyExists` if the workspace is already registered, `NotFound` if the path does
    /// not exist, and `WrongType` for a file. Can also return `LimitExceeded` or `InvalidArgument`.
    pub async fn register_workspace(&self, path: &str, new: NewWorkspace) -> Result<Workspace> {
        let ask = ask!(RegisterWorkspace {
            path: path.to_owned(),
            ttl_ms: new.ttl.map(millis),
            ..new.{name, description, tags, metadata, session}
        });
        self.call(ask).await
    }

    /// Unregisters a workspace and returns its registration. The directory itself is not changed.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the directory is not registered.
    pub async fn unregister_workspace(&self, path: &str) -> Result<Workspace> {
        let path = path.to_owned();
        self.call(ask!(UnregisterWorkspace { path })).await
    }

    /// Returns the registration of a workspace.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the directory is not registered.
    pub async fn workspace(&self, path: &str) -> Result<Workspace> {
        let path = path.to_owned();
        self.call(ask!(GetWorkspace { path })).await
    }

    /// Lists the workspaces that the caller may see.
    #[must_use]
    pub fn workspaces(&self) -> BoxStream<'static, Result<Workspace>> {
        all_pages!(self, ListWorkspaces::default(), workspaces)
    }

    /// Creates `to` as a fork of the directory `from`. No content is copied, so the cost does not
    /// depend on the size of the directory.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if a path is missing, `AlreadyExists` if `to` exists, and `WrongType` if
    /// `from` is a file.
    pub async fn fork(&self, from: &str, to: &str, options: ForkOptions) -> Result<Changed> {
        let ask = ask!(MakeFork {
            from: from.to_owned(),
            to: to.to_owned(),
            ..options.{parents, durability}
        });
        self.call(ask).await
    }

    /// Lists the forks that the caller may see, optionally only those of one directory.
    #[must_use]
    pub fn forks(&self, of: Option<String>) -> BoxStream<'static, Result<Fork>> {
        all_pages!(self, ask!(ListForks { of }), forks)
    }

    /// Merges the changes in a fork into the directory that was forked, in one atomic commit. If
    /// the strategy leaves a conflict unresolved, nothing is changed.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the path is not a fork or the target is unrelated to it. Can
    /// also return `NotFound` or `LimitExceeded`.
    pub async fn merge(&self, fork: &str, options: MergeOptions) -> Result<MergeReport> {
        let ask = ask!(Merge {
            fork: fork.to_owned(),
            ..options.{into, strategy, dry_run, durability}
        });
        self.call(ask).await
    }
}
