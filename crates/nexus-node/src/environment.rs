//! Builds the `Environment` in which a node's zones run from the node's configuration.

use std::sync::Arc;

use nexus_config::Config;
use nexus_fs::{Housekeeper, ZoneConfig};
use nexus_host::{BackupSettings, Environment, OwnBucket, Storage};
use nexus_kernel::Result;
use nexus_platform::process::host_name;
use nexus_resources::memory;
use nexus_server::Services;
use nexus_service_api::{Entropy, SystemEntropy};

use crate::{drivers, system_files};

/// Builds the environment. This reads the configured secrets and installs the allocator for
/// buffers, but opens no store.
pub(crate) fn environment(config: &Config) -> Result<Environment> {
    drivers::buffers::install(config.buffers)?;
    if cfg!(target_os = "macos") {
        tracing::warn!(
            "on macOS, the memory of the process that parses documents is not limited, and mounts, \
             sandboxes and OCR are refused; for documents that you do not trust, use Linux"
        );
    }
    let budget = config.memory_bytes_max.or_else(memory::limit);
    let entropy: Arc<dyn Entropy> = Arc::new(SystemEntropy);
    let knowledge = drivers::knowledge::means(config, Arc::clone(&entropy))?;
    let mut automation = drivers::automation::means(config, &entropy)?;
    automation.model.clone_from(&knowledge.model);
    let mut services = Services::default();
    crate::frontends::add_s3(&mut services);
    services.housekeeper = Some(Housekeeper::new(config.housekeeping)?);
    services.public_url.clone_from(&config.public_url);
    services.outbound = Some(Arc::clone(&automation.http));
    services
        .replaced_fingerprints
        .clone_from(&config.replaced_fingerprints);
    services.origins.clone_from(&config.origins);
    services.watching.slow = config.observing.slow;
    services.watching.tracer = drivers::traces::tracer(config)?;
    let provider = config.provider.as_ref().map(drivers::provider);
    let mut storage = drivers::zones::storage(config);
    storage.records = drivers::shared_records(config)?;
    Ok(Environment {
        budget: budget.map(memory::Budget::new).transpose()?,
        zone: zone_config(config),
        compresses: config.compresses.unwrap_or(false),
        uploads_expire_after: config.uploads_expire_after,
        masters: config.read_master_keys()?,
        provider: provider.transpose()?,
        rate: config.rate,
        private_directories: config.private_directories,
        new_router: drivers::new_router,
        document_parser: knowledge.document_parser(),
        knowledge: (config.search.memory_bytes > 0).then_some(knowledge),
        indexes_at_start: config.search.at_start,
        automation,
        mountable: config.mountable.clone(),
        openers: config.drivers.0.attached.clone(),
        oauth_apps: drivers::accounts::oauth_apps(config)?,
        services,
        system_files: Arc::new(system_files::of(config, entropy.id())),
        backups: backup_settings(config, &storage),
        zone_idle: config.member.zone_idle,
        zones_with_own_copies: config.member.zones_with_own_copies(),
        is_copy: Arc::default(),
        storage,
        entropy,
    })
}

fn zone_config(config: &Config) -> ZoneConfig {
    ZoneConfig {
        clock: drivers::clock(),
        hash: config.content.hash,
        inline_bytes_max: config.content.inline_bytes_max,
        metadata_cache_bytes: config.memory.metadata_bytes,
        content_cache_bytes: config.memory.content_bytes,
        draft_bytes_max: config.handles.draft_bytes_max,
        draft_age_max: config.handles.draft_age_max,
        feeds_max: config.feeds_max,
        retention_every: config.retention_every,
        ..ZoneConfig::default()
    }
}

fn backup_settings(config: &Config, storage: &Storage) -> BackupSettings {
    let bucket = storage.bucket.clone().filter(|_| !config.read_only);
    let holder = format!("{} {}", host_name(), config.data.display());
    let among_others = storage.own_bucket().is_none().then(|| holder.clone());
    let is_scheduled = among_others.is_none() || config.schedules_full_backups;
    BackupSettings {
        own_bucket: bucket.map(|uri| {
            Arc::new(OwnBucket::new(
                uri,
                Arc::clone(&storage.drivers),
                among_others,
            ))
        }),
        every: config.backup_every.filter(|_| is_scheduled),
        keep: config.backup_keep,
        is_moving: config.objects_from.is_some(),
        holder,
    }
}
