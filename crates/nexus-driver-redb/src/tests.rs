mod barrier;
mod damage;
mod failures;
mod files;
mod groups;
mod model;
mod power_loss;
mod restoring;
mod rewriting;
mod salvage;
mod shrinking;
mod syncing;
mod wal;

use std::fs;
use std::path::Path;
use std::sync::Arc;

use nexus_kernel::Result;
use nexus_testkit::metastore_contract;
use nexus_testkit::power_loss::SimulatedDisk;
use tempfile::TempDir;

use super::{RedbConfig, RedbMetastore};
use crate::open::with_suffix;

metastore_contract!(RedbMetastore::open(&in_folder(&folder())).unwrap());

/// A memtable fills every few commits, so one is almost always being written to the file.
mod with_small_memtables {
    use super::*;

    metastore_contract!(
        RedbMetastore::open(&RedbConfig {
            memtable_bytes_max: 1000,
            ..in_folder(&folder())
        })
        .unwrap()
    );
}

mod with_few_relaxed_commits_between_flushes {
    use super::*;

    metastore_contract!(
        RedbMetastore::open(&RedbConfig {
            relaxed_commits_max: 3,
            ..in_folder(&folder())
        })
        .unwrap()
    );
}

fn folder() -> TempDir {
    TempDir::new().unwrap()
}

fn in_folder(folder: &TempDir) -> RedbConfig {
    RedbConfig::new(folder.path().join("metastore.redb"))
}

fn on_disk(config: &RedbConfig, disk: SimulatedDisk) -> Result<Arc<RedbMetastore>> {
    let wal = disk.second_file();
    RedbMetastore::with_backends(config, disk, wal)
}

/// The configuration of a store that starts no checkpoint on a timer, so that its files can be
/// copied while it is open.
fn without_timer(path: &Path) -> RedbConfig {
    RedbConfig {
        relaxed_delay_max: std::time::Duration::from_secs(3600),
        ..RedbConfig::new(path)
    }
}

/// The contents of a store's files: the database, and the write-ahead log if there is one.
#[derive(Clone)]
struct Files {
    database: Vec<u8>,
    wal: Option<Vec<u8>>,
}

impl Files {
    fn read(path: &Path) -> Self {
        Self {
            database: fs::read(path).unwrap(),
            wal: fs::read(with_suffix(path, ".wal")).ok(),
        }
    }

    fn write(&self, path: &Path) {
        fs::write(path, &self.database).unwrap();
        if let Some(wal) = &self.wal {
            fs::write(with_suffix(path, ".wal"), wal).unwrap();
        }
    }
}
