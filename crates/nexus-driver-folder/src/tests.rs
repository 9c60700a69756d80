//! Runs the external store contract suite and the tests specific to the folder driver.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use nexus_kernel::Kind;
use nexus_service_api::SystemEntropy;
use nexus_store_api::{Condition, ListRequest};
use nexus_testkit::external_store::{Store, keys, list, made, put, read, refused};
use nexus_testkit::object_store::body;
use tempfile::TempDir;

use super::{FolderConfig, FolderStore};

mod listing;
mod outside;
mod writing;

nexus_testkit::external_store_contract!(fresh().await);

mod without_openat2 {
    use super::*;

    nexus_testkit::external_store_contract!({
        let folder = TempDir::new().unwrap();
        let store = open(FolderConfig::new(folder.path())).await;
        (Arc::new(store.step_by_step()), folder)
    });
}

mod with_few_names_at_once {
    use super::*;

    nexus_testkit::external_store_contract!({
        let folder = TempDir::new().unwrap();
        let config = FolderConfig::new(folder.path()).names_at_once(2);
        (Arc::new(open(config).await), folder)
    });
}

async fn open(config: FolderConfig) -> FolderStore {
    let opened = FolderStore::open(config, Arc::new(SystemEntropy)).await;
    opened.unwrap()
}

/// A store in a new folder.
async fn fresh() -> (Store, TempDir) {
    let folder = TempDir::new().unwrap();
    (at(folder.path()).await, folder)
}

async fn at(path: &Path) -> Store {
    Arc::new(open(FolderConfig::new(path)).await)
}

#[tokio::test]
async fn what_is_no_folder_does_not_open() {
    let folder = TempDir::new().unwrap();
    std::fs::write(folder.path().join("file"), "").unwrap();
    for (name, kind) in [("none", Kind::NotFound), ("file", Kind::InvalidArgument)] {
        let config = FolderConfig::new(folder.path().join(name));
        let opened = FolderStore::open(config, Arc::new(SystemEntropy)).await;
        assert_eq!(opened.err().unwrap().kind(), kind, "{name}");
    }
}
