//! Makes the data folder of a stopped node that of a Raft member. Each step returns the text to print.

use std::io;

use nexus_api::ROOT_ZONE;
use nexus_config::Config;
use nexus_driver_raft::{Credentials, Recovery, found, join, reports};
use nexus_host::{Environment, OpenNode};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_platform::data_folder::{DataFolder, member};
use nexus_service_api::SystemEntropy;

use crate::member_disk::{MemberDisk, on_member_disk};

/// Rejects settings that a cluster member does not support.
pub fn check(config: &Config) -> Result<()> {
    let config = &on_member_disk(config)?;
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

#[compile_once]
pub async fn init(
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
    let mut notes = String::new();
    if restored {
        for zone in node.forget_absent_zones().await? {
            notes += &format!(
                "the zone {zone} is not in this backup and was removed from the list of zones\n"
            );
        }
    }
    let async_zones = node.prepare_async_zones().await?;
    for zone in &async_zones {
        notes += &format!(
            "the zone {} stays async, so a failover can lose its latest writes\n",
            zone.name
        );
    }
    let key = node.keys().bootstrap().await?;
    node.close().await?;
    let mut disk = MemberDisk::open(config)?;
    (disk.is_founding, disk.async_zones) = (true, async_zones);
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
        "node {} is the first member of a cluster\n{notes}{}start it, then run \
         `nexus-node cluster invite` to add another member\n",
        credentials.id(),
        key.unwrap_or_default()
    ))
}

#[compile_once]
pub async fn enter(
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

#[compile_once]
pub async fn recover(config: &Config, apply: bool) -> Result<String> {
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
