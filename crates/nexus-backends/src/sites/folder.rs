//! Converts a zone's folder between the stores of an ordinary zone and those of a Raft member.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use nexus_config::stores::config_of;
use nexus_config::{Config, MemberConfig};
use nexus_driver_raft::{Credentials, sites};
use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_kernel::{Error, Result};
use nexus_platform::data_folder::member::{
    CLUSTER, CREDENTIALS, read_credentials, write_credentials,
};
use nexus_platform::folders::{ZONES, make_folder, remove_folder, zone_folder};
use nexus_service_api::SystemEntropy;
use nexus_services::zones::ListedZone;

use crate::bucket::replica::Prefix;
use crate::member_disk::{LOG, MemberDisk, blocking, state_file};
use crate::{StoreOpener, redb};

/// The number of ports that begin at `sites.address`.
const PORTS: usize = 100;
/// The name of the member's subfolder while it is being deleted.
const DETACHED: &str = "cluster.detached";

/// The settings of a member whose data folder is the folder of one zone.
pub(super) struct Folder {
    config: Box<Config>,
    /// Where the contents are, unless they are in the folder.
    prefix: Option<Box<Prefix>>,
}

/// Returns an address that can be bound, and that no zone's member has, even one that is stopped.
pub(super) async fn free_address(data: &Path, first: &str) -> Result<String> {
    let folders = fs::read_dir(data.join(ZONES))
        .into_iter()
        .flatten()
        .flatten();
    let members = Vec::from_iter(
        folders.filter_map(|it| Credentials::from_bytes(&read_credentials(&it.path()).ok()?).ok()),
    );
    let (host, port) = first.rsplit_once(':').unwrap_or_default();
    for port in (port.parse().unwrap_or(u16::MAX)..=u16::MAX).take(PORTS) {
        let address = format!("{host}:{port}");
        let is_taken = members.iter().any(|it| sites::address_of(it) == address);
        if !is_taken && Credentials::check_address(&address).await.is_ok() {
            return Ok(address);
        }
    }
    Err(Error::invalid(
        "cannot listen on any of the 100 ports that begin at `sites.address`; check that its host \
         is this machine, or choose other ports",
    )
    .with("address", first))
}

#[nexus_macros::compile_once]
impl Folder {
    pub(super) fn of(node: &Config, zone: &ListedZone) -> Result<Self> {
        let mut config = config_of(node, &zone.id, None)?;
        config.data = zone_folder(&node.data, &zone.id);
        // A member outlives the setting, and must still find its object store if that is open.
        config.member.sites_address.get_or_insert_default();
        Ok(Self {
            config: Box::new(config),
            prefix: Prefix::of(node, zone)?.map(Box::new),
        })
    }

    pub(super) fn member(&self) -> &MemberConfig {
        &self.config.member
    }

    /// Backups omit the credentials, so a restored site cannot vote with an old log.
    pub(super) fn credentials(&self) -> Result<Credentials> {
        if !self.config.data.join(CLUSTER).join(CREDENTIALS).exists() {
            return Err(Error::conflict(
                "this site's copy of the zone was restored from a backup, or has begun to leave; \
                 `nexus zones leave --force ZONE` keeps it as an ordinary zone; if only one other \
                 site remains, run that there too, and otherwise remove this site at another",
            ));
        }
        Credentials::from_bytes(&read_credentials(&self.config.data)?)
    }

    pub(super) async fn disk(&self) -> Result<MemberDisk> {
        self.disk_with(self.prefix.as_deref()).await
    }

    /// The bucket is opened here, so that its uploads do not run on the threads of Raft.
    async fn disk_with(&self, prefix: Option<&Prefix>) -> Result<MemberDisk> {
        let config = self.config.clone();
        let mut disk = blocking(move || MemberDisk::open(&config)).await?;
        if let Some(prefix) = prefix {
            match prefix.open().await {
                Ok(bucket) => disk.bucket = Some(Arc::new(bucket)),
                Err(error) => {
                    drop(disk.close_all().await);
                    return Err(error);
                }
            }
        }
        Ok(disk)
    }

    /// Removes what an earlier attempt has left, and creates an empty Raft log.
    async fn new_disk(&self) -> Result<MemberDisk> {
        let own = self.config.data.join(CLUSTER);
        make_folder(&self.config.data).await?;
        remove_folder(&own).await?;
        make_folder(&own).await?;
        self.disk().await
    }

    pub(super) async fn found(&self, address: &str, site: u64) -> Result<()> {
        let mut disk = self.new_disk().await?;
        disk.is_founding = true;
        let credentials = sites::found(&disk, address, site, &SystemEntropy).await;
        disk.close_all().await?;
        write_credentials(&self.config.data, &credentials?.to_bytes())
    }

    pub(super) async fn join(&self, address: &str, token: &str, is_witness: bool) -> Result<()> {
        let disk = self.new_disk().await?;
        let joining = nexus_driver_raft::join(&disk, address, token, is_witness, &SystemEntropy);
        let credentials = Box::pin(joining).await;
        disk.close_all().await?;
        write_credentials(&self.config.data, &credentials?.to_bytes())?;
        // Without its rows the zone is empty, whatever else a crash leaves.
        RedbMetastore::remove(&self.metastore())?;
        self.change(Box::new(remove_derived)).await
    }

    /// The credentials go first, so that the member never starts with a log that it has committed
    /// alone. The log goes last, so that the steps between can be repeated.
    pub(super) async fn detach(&self) -> Result<()> {
        let (own, detached) = (
            self.config.data.join(CLUSTER),
            self.config.data.join(DETACHED),
        );
        make_folder(&self.config.data).await?;
        remove_folder(&detached).await?;
        // A cluster's own zone has this subfolder too, but no log in it.
        if !own.join(LOG).exists() {
            return Ok(());
        }
        self.change(Box::new(remove_credentials)).await?;
        let disk = match self.prefix.as_deref() {
            Some(prefix) if prefix.is_temporary => {
                prefix.move_to_disk().await?;
                self.disk_with(None).await?
            }
            prefix => self.disk_with(prefix).await?,
        };
        let generation = sites::detach(&disk).await;
        disk.close_all().await?;
        if let Some(generation) = generation? {
            let (state, metastore) = (state_file(&own, generation), self.metastore());
            RedbMetastore::remove(&metastore)?;
            self.change(Box::new(move |_| fs::hard_link(state, metastore.path)))
                .await?;
        }
        self.change(Box::new(move |folder| {
            fs::rename(own, folder.join(DETACHED))
        }))
        .await?;
        remove_folder(&detached).await
    }

    fn metastore(&self) -> RedbConfig {
        redb::config(&StoreOpener::root(&self.config))
    }

    /// Changes the entries of the folder durably.
    async fn change(&self, change: Change) -> Result<()> {
        let folder = self.config.data.clone();
        blocking(move || {
            change(&folder)
                .and_then(|()| fs::File::open(&folder)?.sync_all())
                .map_err(|cause| {
                    Error::unavailable(
                        "cannot change the zone's folder; check its disk, and try again",
                    )
                    .with("folder", folder.display())
                    .with("cause", cause)
                })
        })
        .await
    }
}

type Change = Box<dyn FnOnce(&Path) -> io::Result<()> + Send>;

/// Removes the SQL tables and the search data. The blobs stay, and need not be fetched again.
fn remove_derived(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        match entry.file_type()?.is_dir() {
            _ if !name.starts_with("records") && !name.starts_with("search") => {}
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}

fn remove_credentials(folder: &Path) -> io::Result<()> {
    let own = folder.join(CLUSTER);
    match fs::remove_file(own.join(CREDENTIALS)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => fs::File::open(own)?.sync_all(),
    }
}
