//! What all zones of a node have in common.

use std::sync::Arc;
use std::time::Duration;

use nexus_fs::ZoneConfig;
use nexus_server::{Services, SystemFiles};
use nexus_service_api::{Entropy, IdentityProvider, Rate};
use nexus_services::vault::MasterKeys;

use crate::backups::BackupSettings;
use crate::mounts::Opener;
use crate::storage::Storage;

/// The caches of the root zone may be so many times as large as those of another zone.
pub const CACHE_SHARE: u64 = 4;

/// The drivers, secrets and settings that all zones of a node have in common.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Environment {
    /// Where the zones are.
    pub storage: Storage,
    /// The settings of the root zone's filesystem, with the node's clock.
    pub zone: ZoneConfig,
    /// The source of ids and secrets.
    pub entropy: Arc<dyn Entropy>,
    /// The keys that encrypt credentials.
    pub masters: MasterKeys,
    /// Where users sign in, if not only by passwords.
    pub provider: Option<Arc<dyn IdentityProvider>>,
    /// How often a key may make requests.
    pub rate: Option<Rate>,
    /// Whether new personal directories are private.
    pub private_directories: bool,
    /// What search depends on; none if it is off.
    pub knowledge: Option<nexus_knowledge::Means>,
    /// Whether the root zone is indexed before its first search.
    pub indexes_at_start: bool,
    /// What automation depends on.
    pub automation: nexus_automation::Means,
    /// The beginnings of the URLs of stores that may be mounted, or backed up to.
    pub mountable: Vec<String>,
    /// The kinds of stores that this build can mount.
    pub openers: &'static [Opener],
    /// The services that are the same in every zone. Each zone adds its own.
    pub services: Services,
    /// `/__sys__` of the root zone.
    pub system_files: Arc<SystemFiles>,
    /// How the node makes backups.
    pub backups: BackupSettings,
    /// After how long a shared zone that nobody uses is closed.
    pub zone_idle: Duration,
    /// The zones that the setting `cluster.copies` names.
    pub zones_with_own_copies: Vec<String>,
}
