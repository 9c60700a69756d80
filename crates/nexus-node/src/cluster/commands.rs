//! Starts a cluster member and implements the `nexus-node cluster` subcommands. Anyone who can read
//! a member's data folder can use all of them.

use nexus_api::ROOT_ZONE;
use nexus_backends::access::Joined;
pub(super) use nexus_backends::raft::setup::check;
use nexus_backends::raft::setup::{enter, init, recover};
use nexus_backends::raft::{self, Admin, on_member_disk};
use nexus_config::Config;
use nexus_driver_raft::reports;
use nexus_kernel::Result;
use nexus_platform::data_folder::member;
use nexus_server::{ClusterAdmin, ClusterChange, Services};
use tokio_util::sync::CancellationToken;

use super::ClusterCommand;
use crate::drivers;
use crate::environment::environment;

/// Starts a member of a Raft cluster.
pub(super) async fn join(
    config: &Config,
    services: &Services,
    stop: CancellationToken,
) -> Result<Joined> {
    if let Err(error) = member::leave_marker(&config.data)
        && !config.requires_cluster
    {
        tracing::warn!(%error, "cannot write a marker beside the data folder; set `cluster.required = true`, or this \
             node would start as an empty single node if it lost the folder");
    }
    raft::start(config, services.housekeeper.clone(), stop).await
}

/// Returns the text to print.
pub(crate) async fn run(config: &Config, command: ClusterCommand) -> Result<String> {
    let environment = environment(&on_member_disk(config)?)?;
    let admin = Admin(config.data.clone());
    let change = async |done: String, change| admin.change(change).await.map(|()| done);
    match command {
        ClusterCommand::Init { address, restored } => {
            init(&drivers::checked(config)?, environment, &address, restored).await
        }
        ClusterCommand::Join {
            address,
            token,
            witness,
        } => enter(&drivers::checked(config)?, &address, token, witness).await,
        ClusterCommand::Invite { valid } => Ok(admin.invite(valid).await? + "\n"),
        ClusterCommand::Status { json: false } => Ok(admin.status().await?.to_string()),
        ClusterCommand::Status { json: true } => {
            Ok(format!("{:#}\n", serde_json::json!(admin.status().await?)))
        }
        ClusterCommand::Remove { node } => {
            let done =
                format!("{node} is removed. Erase its data folder, which still contains files.\n");
            change(done, ClusterChange::Remove(node)).await
        }
        ClusterCommand::Transfer { node } => {
            change(format!("{node} leads\n"), ClusterChange::Transfer(node)).await
        }
        ClusterCommand::Drain { node } => {
            let done = format!("{node} is drained, and may be stopped\n");
            change(done, ClusterChange::Drain(node)).await
        }
        ClusterCommand::Rotate => {
            change(
                "all members have new keys\n".into(),
                ClusterChange::RotateKeys,
            )
            .await
        }
        ClusterCommand::Id => Ok(admin.credentials()?.id() + "\n"),
        ClusterCommand::Check => reports::compare(&admin.operator()?, ROOT_ZONE).await,
        ClusterCommand::Recover { apply } => recover(config, apply).await,
    }
}
