//! Builds the files under `/__sys__` that describe the node: its settings, build features, version
//! and instance id.

use std::sync::Arc;

use nexus_config::Config;
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_fs::Stores;
use nexus_platform::data_folder::DataFolder;
use nexus_server::SystemFiles;

use crate::drivers::{FEATURES, clock};

pub(crate) fn of(config: &Config, instance: u128) -> SystemFiles {
    let settings = config.observing.settings.iter();
    let settings = settings.map(|(name, value)| (format!("settings/{name}"), value.clone()));
    let features = FEATURES.iter();
    let features = features.map(|(name, built)| (format!("features/{name}"), built.to_string()));
    let version = ("version".to_owned(), env!("CARGO_PKG_VERSION").to_owned());
    let is_member = DataFolder::is_of_member(&config.data);
    let member = ("cluster-member".to_owned(), is_member.to_string());
    let instance = ("instance".to_owned(), format!("{instance:032x}"));
    let stores = Stores {
        metastore: Arc::new(MemoryMetastore::new()),
        objects: Arc::new(MemoryObjectStore::new(clock())),
    };
    SystemFiles::new(
        stores,
        settings
            .chain(features)
            .chain([instance, member, version])
            .collect(),
    )
}
