//! The `nexus cluster` commands that work through the API, with an administrator's key.

use std::time::Duration;

use clap::Parser;
use nexus_api::{
    ClusterInfo, DrainNode, GetCluster, InviteNode, RemoveNode, RotateClusterKeys,
    TransferLeadership, ask,
};
use nexus_client::{Client, Kind, Result};

use crate::app::App;
use crate::points;

/// How often a command is sent. One that moves leadership away ends its own request.
const ATTEMPTS: usize = 3;

#[derive(Debug, Parser)]
#[command(name = "nexus cluster", no_binary_name = true)]
pub(super) enum Remote {
    /// Show the members, the leader and each member's progress
    Status,
    /// Print a token that lets one more node join the cluster
    Invite {
        /// How long the token is valid [default: 60m]
        #[arg(long, value_name = "TIME", value_parser = points::length)]
        valid: Option<Duration>,
    },
    /// Remove a member permanently, by id or address, and revoke its key
    Remove { node: String },
    /// Transfer leadership to a member
    Transfer { node: String },
    /// Prepare a member to be stopped
    Drain { node: String },
    /// Replace the keys with which the members authenticate to each other
    Rotate,
}

impl Remote {
    pub(super) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        if let Self::Invite { valid } = self {
            let valid_seconds = valid.map(|valid| valid.as_secs());
            let made = client.call(ask!(InviteNode { valid_seconds })).await?;
            return app.out.show_value(&made, |_| made.token.clone());
        }
        let mut answer = self.send(&client).await;
        for _ in 1..ATTEMPTS {
            if answer
                .as_ref()
                .is_err_and(|error| error.kind() == Kind::Unavailable)
            {
                answer = match (self.send(&client).await, &self) {
                    // The earlier attempt has removed the member.
                    (Err(error), Self::Remove { .. }) if error.kind() == Kind::NotFound => {
                        Self::Status.send(&client).await
                    }
                    (answer, _) => answer,
                };
            }
        }
        let cluster = answer.map_err(|error| match self {
            Self::Remove { .. } | Self::Drain { .. } if error.kind() == Kind::Unavailable => error.with(
                "note",
                "a member stops answering once it is removed or drained; run `nexus cluster status` \
                 with the URL of another member",
            ),
            _ => error,
        })?;
        app.out
            .show_value(&cluster, |_| cluster.to_string().trim_end().to_owned())
    }

    async fn send(&self, client: &Client) -> Result<ClusterInfo> {
        match self {
            Self::Status | Self::Invite { .. } => client.call(GetCluster::default()).await,
            Self::Remove { node } => client.call(ask!(RemoveNode { node: node.clone() })).await,
            Self::Transfer { node } => {
                client
                    .call(ask!(TransferLeadership { node: node.clone() }))
                    .await
            }
            Self::Drain { node } => client.call(ask!(DrainNode { node: node.clone() })).await,
            Self::Rotate => client.call(RotateClusterKeys::default()).await,
        }
    }
}
