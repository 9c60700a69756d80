//! A whole node that also accepts `NEXUS_METASTORE=acme:` and `NEXUS_OBJECT_STORE=acme:`. Put your own stores in
//! place of the two that it borrows.

use std::process::ExitCode;
use std::sync::Arc;

use nexus_driver_local::{LocalConfig, LocalObjectStore};
use nexus_driver_redb::{RedbConfig, RedbMetastore};
use nexus_node::{Registry, run_program_with};
use nexus_service_api::SystemClock;

fn main() -> nexus_kernel::Result<ExitCode> {
    let mut drivers = Registry::default();
    drivers.metastore("acme", |at| {
        let store = RedbMetastore::open(&RedbConfig::new(at.path_or("acme.rows")))?;
        Ok((store.clone(), Some(store)))
    })?;
    drivers.object_store("acme", |at| {
        let config = LocalConfig::new(at.path_or("acme.blobs"));
        let store = Arc::new(LocalObjectStore::open(config, Arc::new(SystemClock))?);
        Ok((store.clone(), Some(store)))
    })?;
    Ok(run_program_with(env!("CARGO_PKG_VERSION"), drivers))
}
