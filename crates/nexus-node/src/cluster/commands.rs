//! `nexus-node cluster`. Whoever can read a member's data folder may do all of it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use nexus_api::ROOT_ZONE;
use nexus_driver_raft::{Credentials, Operator, Recovery, found, join};
use nexus_kernel::{Error, Result};
use nexus_services::zones::ZoneList;

use super::ClusterCommand;
use super::reports::{findings, is_sound, plan, table, to_json};
use crate::config::Config;
use crate::data_folder::DataFolder;
use crate::drivers::replicated::{FOLDER, MemberDisk};
use crate::drivers::{self, Opening};
use crate::open_zone::{Environment, OpenZone};
use crate::zone_places;

/// What to tell who asked.
pub(crate) async fn run(config: &Config, command: ClusterCommand) -> Result<String> {
    let environment = Environment::new(config)?;
    let operator = || Operator::new(credentials(config)?);
    match command {
        ClusterCommand::Init { address, restored } => {
            Box::pin(init(config, &environment, &address, restored)).await
        }
        ClusterCommand::Join {
            address,
            token,
            witness,
        } => Box::pin(enter(config, &environment, &address, token, witness)).await,
        ClusterCommand::Invite { valid } => {
            let until = environment
                .clock
                .now()
                .plus_nanos(valid.as_nanos().try_into().unwrap_or(i64::MAX));
            Ok(operator()?.invite(until, &*environment.entropy).await? + "\n")
        }
        ClusterCommand::Status { json: false } => Ok(table(&operator()?.status().await?)),
        ClusterCommand::Status { json: true } => {
            Ok(format!("{:#}\n", to_json(&operator()?.status().await?)))
        }
        ClusterCommand::Remove { node } => {
            operator()?.remove(&node).await?;
            Ok(format!(
                "{node} is removed. Its data folder has all files and the cluster's key: erase it.\n"
            ))
        }
        ClusterCommand::Transfer { node } => operator()?
            .transfer(&node)
            .await
            .map(|()| format!("{node} leads\n")),
        ClusterCommand::Drain { node } => {
            operator()?.drain(&node).await?;
            Ok(format!("{node} is drained, and may be stopped\n"))
        }
        ClusterCommand::Check => compare(&operator()?).await,
        ClusterCommand::Recover { apply } => recover(config, &environment, apply).await,
    }
}

async fn compare(operator: &Operator) -> Result<String> {
    let (mut sound, mut unsound, mut is_damaged) = (String::new(), String::new(), false);
    // The root zone last: a node that differs there stops, and would be missed in the others.
    for zone in operator.zones().await?.iter().rev() {
        let checked = operator.check(zone).await?;
        let is_sound = is_sound(&checked);
        is_damaged |= !is_sound;
        let is_complete = checked.iter().all(|one| one.failure.is_none());
        *(if is_complete && is_sound {
            &mut sound
        } else {
            &mut unsound
        }) += &findings(zone, &checked);
    }
    match unsound.is_empty() {
        true => Ok(sound + "all nodes have the same\n"),
        false if !is_damaged => Err(Error::unavailable(format!(
            "no damage was found, but not all nodes could be checked; check again when all are up to date:\n{}",
            unsound.trim_end()
        ))),
        false => Err(Error::corrupt(format!(
            "the nodes differ, or contents are lost:\n{}",
            unsound.trim_end()
        ))),
    }
}

/// Refuses the settings that a member cannot have.
pub(super) fn check(config: &Config) -> Result<()> {
    drivers::check(config)?;
    let refused = [
        ("metastore", config.stores.metastore.scheme() != "redb"),
        ("object_store", config.stores.objects.scheme() != "local"),
        ("object_store_from", config.objects_from.is_some()),
        ("mount.directory", config.mount.is_some()),
        ("sandboxes.for", config.sandboxes.is_some()),
    ];
    let message = "a member of a cluster keeps its data on its own disk, and has no mount or sandboxes of its own; leave this setting out";
    match refused.into_iter().find(|(_, is_set)| *is_set) {
        Some((setting, _)) => Err(Error::unsupported(message).with("setting", setting)),
        None => Ok(()),
    }
}

pub(super) fn opening<'a>(config: &'a Config, environment: &'a Environment) -> Opening<'a> {
    Opening {
        config,
        folder: &config.data,
        clock: &environment.clock,
    }
}

fn credentials_file(data: &Path) -> PathBuf {
    data.join(FOLDER).join("credentials")
}

pub(super) fn credentials(config: &Config) -> Result<Credentials> {
    let read = fs::read(credentials_file(&config.data)).map_err(|error| {
        let message = match error.kind() {
            io::ErrorKind::NotFound => "this data folder is no member's; name one with --data, or begin with `nexus-node cluster init`",
            _ => "the credentials of this member cannot be read; be the user that the node runs as",
        };
        Error::invalid(message).with("folder", config.data.display()).with("cause", error)
    });
    Credentials::from_bytes(&read?)
}

fn unwritable(folder: &DataFolder, error: io::Error) -> Error {
    let message = "the data folder cannot be written to; check its disk";
    Error::unavailable(message)
        .with("folder", folder.path().display())
        .with("cause", error)
}

/// Takes a folder that is no member's, without what an earlier try has left.
fn prepare(config: &Config, address: &str) -> Result<DataFolder> {
    check(config)?;
    if address.ends_with(&format!(":{}", config.listen.port())) {
        let message = "this port is the one for clients; nodes reach each other at one of their own, like 2027";
        return Err(Error::invalid(message).with("address", address.escape_debug()));
    }
    if DataFolder::is_of_member(&config.data) {
        let message = "this data folder is a member's already; start the node, or name a new folder with --data";
        return Err(Error::conflict(message).with("folder", config.data.display()));
    }
    let folder = DataFolder::open(&config.data)?;
    crate::unfinished_restore::check_finished(folder.path())?;
    let own = folder.path().join(FOLDER);
    let cleared = if own.exists() {
        fs::remove_dir_all(&own)
    } else {
        Ok(())
    };
    cleared
        .and_then(|()| fs::create_dir(&own))
        .map_err(|error| unwritable(&folder, error))?;
    Ok(folder)
}

/// The last step: before it, the folder is still that of a node by itself.
fn become_member(folder: &DataFolder, credentials: &Credentials) -> Result<()> {
    let store = || {
        let mut file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(credentials_file(folder.path()))?;
        file.write_all(&credentials.to_bytes())?;
        file.sync_all()?;
        File::open(folder.path().join(FOLDER))?.sync_all()
    };
    store().map_err(|error| unwritable(folder, error))?;
    folder.become_member()
}

async fn init(
    config: &Config,
    environment: &Environment,
    address: &str,
    restored: bool,
) -> Result<String> {
    let folder = prepare(config, address)?;
    // Before a first key is made, which would never be shown.
    Credentials::check_address(address).await?;
    if restored && !MemberDisk::is_used(&opening(config, environment)) {
        let message = "nothing was restored to this data folder; run `nexus-node restore` or `nexus-node import-zone` first, or leave out --restored";
        return Err(Error::invalid(message).with("folder", config.data.display()));
    }
    let stores = drivers::open(config, folder.path(), &environment.clock).await?;
    let zone = Box::pin(OpenZone::on(
        stores,
        ROOT_ZONE,
        None,
        config,
        Some(folder.path()),
        environment,
    ))
    .await?;
    let forgotten = match restored {
        true => forget_absent_zones(&zone, &folder).await?,
        false => String::new(),
    };
    let key = zone.keys.bootstrap().await?;
    zone.close().await?;
    let mut disk = MemberDisk::open(&opening(config, environment))?;
    disk.is_founding = true;
    let credentials = found(&disk, address, &*environment.entropy).await?;
    disk.close_all().await?;
    become_member(&folder, &credentials)?;
    if restored {
        drop((disk, folder));
        recover(config, environment, true).await?;
    }
    let key = key.map(|key| {
        format!(
            "admin key: {}\n  keep it: it is not shown again.\n",
            key.secret
        )
    });
    Ok(format!(
        "node {} is the first member of a cluster\n{forgotten}{}start it; then `nexus-node cluster invite` lets another one in\n",
        credentials.id(),
        key.unwrap_or_default()
    ))
}

/// The archive of a root zone lists the other zones, and has nothing of them. Answers what to say about that.
async fn forget_absent_zones(root: &OpenZone, folder: &DataFolder) -> Result<String> {
    let (list, mut said) = (ZoneList::open(root.parts.clone()).await?, String::new());
    for zone in list.all() {
        if !folder
            .path()
            .join(zone_places::FOLDER)
            .join(&zone.id)
            .exists()
        {
            list.forget(&zone).await?;
            said.extend([
                "the zone ",
                &zone.name,
                " is not in this backup, and no longer listed\n",
            ]);
        }
    }
    Ok(said)
}

async fn enter(
    config: &Config,
    environment: &Environment,
    address: &str,
    mut token: String,
    is_witness: bool,
) -> Result<String> {
    if token == "-" {
        token = io::read_to_string(io::Read::take(io::stdin(), 1 << 16)).map_err(|error| {
            Error::invalid("no token could be read from standard input").with("cause", error)
        })?;
    }
    let (folder, from) = (prepare(config, address)?, opening(config, environment));
    if MemberDisk::is_used(&from) {
        let message = "a node has used this data folder, and joining would replace its files; name a new one with --data";
        return Err(Error::conflict(message).with("folder", config.data.display()));
    }
    let disk = MemberDisk::open(&from)?;
    let credentials = join(&disk, address, &token, is_witness, &*environment.entropy).await?;
    disk.close_all().await?;
    become_member(&folder, &credentials)?;
    Ok(format!(
        "node {} has joined; start it, and it votes once it has caught up\n",
        credentials.id()
    ))
}

async fn recover(config: &Config, environment: &Environment, apply: bool) -> Result<String> {
    credentials(config)?;
    let _folder = DataFolder::open_of_member(&config.data)?;
    let disk = MemberDisk::open(&opening(config, environment))?;
    let recovery = Recovery::plan(&disk).await?;
    let text = plan(&recovery);
    if apply {
        recovery.apply(&disk).await?;
    }
    disk.close_all().await?;
    Ok(text
        + match apply {
            true => "done; start the node, and have others join with new data folders\n",
            false => {
                "nothing was changed. Take the survivor whose log goes furthest in the zone that matters most, see that no other runs again, and say --apply\n"
            }
        })
}
