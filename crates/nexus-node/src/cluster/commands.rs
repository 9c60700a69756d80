//! Starts a cluster member and implements the `nexus-node cluster` subcommands. Anyone who can read
//! a member's data folder can use all of them.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use nexus_api::ROOT_ZONE;
use nexus_driver_raft::{Credentials, Recovery, found, join, reports};
use nexus_host::{Environment, OpenNode};
use nexus_kernel::{Error, Result};
use nexus_platform::data_folder::{DataFolder, member};
use nexus_server::{ClusterAdmin, ClusterChange};
use nexus_service_api::SystemEntropy;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::admin::Admin;
use super::member::{add_node_services, spawn};
use super::{ClusterCommand, Started};
use crate::config::Config;
use crate::drivers;
use crate::drivers::member_disk::MemberDisk;
use crate::drivers::raft::{Raft, start_member};
use crate::environment::environment;

/// Starts a member of a Raft cluster.
pub(crate) async fn start(
    config: Config,
    listener: TcpListener,
    address: SocketAddr,
    stop: CancellationToken,
) -> Result<Started> {
    check(&config)?;
    let mut environment = environment(&config)?;
    let folder = DataFolder::open_of_member(&config.data)?;
    add_node_services(&mut environment, &config, address).await?;
    if let Err(error) = member::leave_marker(&config.data)
        && !config.requires_cluster
    {
        tracing::warn!(%error, "cannot write a marker beside the data folder; set `cluster.required = true`, or this \
             node would start as an empty single node if it lost the folder");
    }
    let admin = Arc::new(Admin(config.data.clone()));
    let (credentials, disk) = (admin.credentials()?, Arc::new(MemberDisk::open(&config)?));
    tracing::info!(node = credentials.id(), "a member of a cluster");
    let cluster = Arc::new(start_member(credentials, disk.clone(), &config.member).await?);
    let raft = Arc::new(Raft::new(
        Arc::clone(&cluster),
        Arc::clone(&disk),
        config.member.clone(),
        admin,
    ));
    if let (Some(keeper), Some(_)) = (&environment.services.housekeeper, config.housekeeping.every)
    {
        let compacting = Arc::clone(&raft).compact_replicas(Arc::clone(keeper));
        tokio::spawn(stop.clone().run_until_cancelled_owned(compacting));
    }
    let close = async move {
        let _locked = folder;
        cluster.stop().await;
        disk.close_all().await
    };
    Ok(spawn(
        &config,
        environment,
        raft,
        listener,
        stop,
        Box::pin(close),
    ))
}

/// Returns the text to print.
pub(crate) async fn run(config: &Config, command: ClusterCommand) -> Result<String> {
    let environment = environment(&drivers::on_member_disk(config)?)?;
    let admin = Admin(config.data.clone());
    let change = async |done: String, change| admin.change(change).await.map(|()| done);
    match command {
        ClusterCommand::Init { address, restored } => {
            Box::pin(init(config, environment, &address, restored)).await
        }
        ClusterCommand::Join {
            address,
            token,
            witness,
        } => Box::pin(enter(config, &address, token, witness)).await,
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

/// Rejects settings that a cluster member does not support.
fn check(config: &Config) -> Result<()> {
    drivers::check(config)?;
    let config = &drivers::on_member_disk(config)?;
    let refused = [
        ("metastore", config.stores.metastore.scheme() != "redb"),
        ("object_store", config.stores.objects.scheme() != "local"),
        ("object_store_from", config.objects_from.is_some()),
        ("mount.directory", config.mount.is_some()),
    ];
    let message = "a cluster member stores its metadata on its own disk and its contents there or in a \
         bucket, and supports no mount; remove this setting";
    match refused.into_iter().find(|(_, is_set)| *is_set) {
        Some((setting, _)) => Err(Error::unsupported(message).with("setting", setting)),
        None => Ok(()),
    }
}

/// Locks a data folder that does not yet belong to a member, and removes anything left by an
/// earlier attempt.
fn prepare(config: &Config, address: &str) -> Result<DataFolder> {
    check(config)?;
    if address.ends_with(&format!(":{}", config.listen.port())) {
        let message = "this port is used for clients; give a separate port for traffic between members, \
             such as 2027";
        return Err(Error::invalid(message).with("address", address.escape_debug()));
    }
    member::prepare(&config.data)
}

async fn init(
    config: &Config,
    environment: Environment,
    address: &str,
    restored: bool,
) -> Result<String> {
    let folder = prepare(config, address)?;
    // Check the address before creating the first key, which would never be shown if a later step
    // failed.
    Credentials::check_address(address).await?;
    if restored && !MemberDisk::is_used(config) {
        let message = "this data folder contains no restored data; run `nexus-node restore` or \
             `nexus-node import-zone` first, or omit --restored";
        return Err(Error::invalid(message).with("folder", config.data.display()));
    }
    let node = OpenNode::open(environment, None).await?;
    let mut forgotten = String::new();
    if restored {
        for zone in node.forget_absent_zones().await? {
            forgotten += &format!(
                "the zone {zone} is not in this backup and was removed from the list of zones\n"
            );
        }
    }
    let key = node.keys().bootstrap().await?;
    node.close().await?;
    let mut disk = MemberDisk::open(config)?;
    disk.is_founding = true;
    let credentials = found(&disk, address, &SystemEntropy).await?;
    disk.close_all().await?;
    member::finish(&folder, &credentials.to_bytes())?;
    if restored {
        drop((disk, folder));
        recover(config, true).await?;
    }
    let key = key.map(|key| {
        format!(
            "admin key: {}\n  keep it: it is not shown again.\n",
            key.secret
        )
    });
    Ok(format!(
        "node {} is the first member of a cluster\n{forgotten}{}start it, then run \
         `nexus-node cluster invite` to add another member\n",
        credentials.id(),
        key.unwrap_or_default()
    ))
}

async fn enter(
    config: &Config,
    address: &str,
    mut token: String,
    is_witness: bool,
) -> Result<String> {
    if token == "-" {
        token = io::read_to_string(io::Read::take(io::stdin(), 1 << 16)).map_err(|error| {
            Error::invalid("cannot read the token from standard input").with("cause", error)
        })?;
    }
    let folder = prepare(config, address)?;
    if MemberDisk::is_used(config) {
        let message = "this data folder already contains data, which joining would replace; specify a \
             new folder with --data";
        return Err(Error::conflict(message).with("folder", config.data.display()));
    }
    let disk = MemberDisk::open(config)?;
    let credentials = join(&disk, address, &token, is_witness, &SystemEntropy).await?;
    disk.close_all().await?;
    member::finish(&folder, &credentials.to_bytes())?;
    Ok(format!(
        "node {} has joined; start it, and it becomes a voter once it has caught up\n",
        credentials.id()
    ))
}

async fn recover(config: &Config, apply: bool) -> Result<String> {
    member::read_credentials(&config.data)?;
    let _folder = DataFolder::open_of_member(&config.data)?;
    let disk = MemberDisk::open(config)?;
    let recovery = Recovery::plan(&disk).await?;
    let text = reports::plan(&recovery, ROOT_ZONE);
    if apply {
        recovery.apply(&disk).await?;
    }
    disk.close_all().await?;
    Ok(text
        + match apply {
            true => "done; start the node, then join other nodes with new data folders\n",
            false => {
                "nothing was changed. Choose the surviving member whose log is furthest \
                 ahead in the most important zone, make sure that no other member starts \
                 again, and repeat this command there with --apply\n"
            }
        })
}
