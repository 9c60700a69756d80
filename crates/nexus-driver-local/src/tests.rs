//! Runs the object store contract suite and the tests specific to the local store.

use std::sync::Arc;

use nexus_service_api::SystemClock;
use nexus_testkit::object_store_contract;
use tempfile::TempDir;

use crate::disk::RealDisk;
use crate::{LocalConfig, LocalObjectStore};

mod power_loss;
mod reopening;
mod scrubbing;

fn small(dir: &TempDir) -> LocalConfig {
    LocalConfig {
        segment_bytes: 4 << 20,
        ..LocalConfig::new(dir.path())
    }
}

fn open(config: LocalConfig) -> LocalObjectStore {
    LocalObjectStore::open(config, Arc::new(SystemClock)).unwrap()
}

fn open_step_by_step(config: LocalConfig) -> LocalObjectStore {
    let disk = RealDisk::open(&config.root).unwrap().step_by_step();
    LocalObjectStore::open_on(Arc::new(disk), config, Arc::new(SystemClock), 0).unwrap()
}

fn fresh(adjust: impl FnOnce(&mut LocalConfig)) -> (Arc<LocalObjectStore>, TempDir) {
    let dir = TempDir::new().unwrap();
    let mut config = small(&dir);
    adjust(&mut config);
    (Arc::new(open(config)), dir)
}

object_store_contract!(fresh(|_| {}));

mod while_every_blob_is_staged {
    use super::*;

    object_store_contract!(fresh(|config| {
        config.journal_blob_bytes_max = 0;
        config.relaxed_journal_blob_bytes_max = 0;
    }));
}

mod while_segments_are_tiny {
    use super::*;

    object_store_contract!(fresh(|config| {
        config.journal_blob_bytes_max = 2000;
        config.relaxed_journal_blob_bytes_max = 2000;
        config.segment_bytes = 8000;
        config.segments_resting_max = 0;
        config.segments_behind_max = 1;
        config.relaxed_blobs_max = 2;
        config.idle_ms = 1;
    }));
}

/// As under gVisor and old seccomp profiles.
mod where_the_kernel_has_no_openat2 {
    use super::*;

    object_store_contract!({
        let dir = TempDir::new().unwrap();
        (Arc::new(open_step_by_step(small(&dir))), dir)
    });
}
