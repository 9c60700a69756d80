//! [`ClusterAdmin`], through which the API reaches the cluster that a node belongs to.

use std::time::Duration;

use async_trait::async_trait;
use nexus_api::ClusterInfo;
use nexus_kernel::Result;

/// Administers a cluster. Its methods check no permissions.
#[async_trait]
pub trait ClusterAdmin: Send + Sync + 'static {
    /// Returns the members and their state.
    async fn status(&self) -> Result<ClusterInfo>;

    /// Returns a token with which one node may join.
    async fn invite(&self, valid_for: Duration) -> Result<String>;

    /// Makes a change, and waits until it is complete.
    async fn change(&self, change: ClusterChange) -> Result<()>;
}

/// A change to a cluster. A member is named by its id or its address.
#[derive(Clone, Debug)]
pub enum ClusterChange {
    /// Removes a member permanently.
    Remove(String),
    /// Makes a member the leader.
    Transfer(String),
    /// Prepares a member to be stopped.
    Drain(String),
    /// Replaces the keys of all members.
    RotateKeys,
}
