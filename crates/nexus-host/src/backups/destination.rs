//! Where backups are.

use std::sync::Arc;

use nexus_backup::{Repository, check_is_local, is_url};
use nexus_kernel::{Error, ObjectStore, Result};
use nexus_platform::process::variable;
use nexus_platform::store_uri::StoreUri;
use nexus_text::{expand_path, is_unexpanded};

use crate::environment::Environment;
use crate::storage::{Drivers, Storage};

/// What the objects begin with that say which node keeps its contents in a bucket prefix.
const OWNER_RECORDS: [&str; 2] = ["nexus-store", "owners/"];

#[derive(Clone)]
pub(crate) struct Destination {
    pub repository: Repository,
    /// None for a folder.
    pub bucket: Option<(StoreUri, Arc<dyn ObjectStore>)>,
}

impl Destination {
    /// A folder or a bucket to restore from, by default the node's own bucket. The credentials may be read-only.
    pub(crate) async fn to_read(name: Option<&str>, storage: &Storage) -> Result<Self> {
        let uri = match name {
            Some(folder) if !is_url(folder) => return Self::in_folder(folder),
            Some(url) => url.parse().map_err(Error::invalid)?,
            None => storage.bucket.clone().ok_or_else(|| Error::invalid(
                "name the folder or bucket with the backups, or set `object_store` to the bucket that the lost node had",
            ))?,
        };
        Self::open(&*storage.drivers, &uri, None, false).await
    }

    fn in_folder(name: &str) -> Result<Self> {
        check_is_local(name)?;
        let folder = match is_unexpanded(name) {
            true => expand_path(name, variable)
                .map_err(|why| Error::invalid(why.to_string()).with("folder", name))?,
            false => name.into(),
        };
        Ok(Self {
            repository: Repository::in_folder(folder.into()),
            bucket: None,
        })
    }

    /// A request reaches only the buckets that it could mount too.
    pub(super) async fn requested(url: &str, environment: &Environment) -> Result<Self> {
        if !is_url(url) {
            return Err(Error::invalid(
                "the node backs up to buckets only, like s3://BUCKET/PREFIX; for a folder run `nexus backup FOLDER`",
            ));
        }
        let uri: StoreUri = url.parse().map_err(Error::invalid)?;
        if !environment
            .mountable
            .iter()
            .any(|begin| url.starts_with(begin))
        {
            return Err(Error::denied(
                "the setting `mountable` of this node does not allow that bucket; add the beginning of its URL there",
            )
            .with("destination", uri));
        }
        let (drivers, holder) = (&*environment.storage.drivers, &environment.backups.holder);
        Self::open(drivers, &uri, Some(holder), true).await
    }

    pub(super) async fn open(
        drivers: &dyn Drivers,
        uri: &StoreUri,
        holder: Option<&str>,
        writable: bool,
    ) -> Result<Self> {
        let store = drivers.open_bucket(uri, writable).await?.ok_or_else(|| {
            Error::unsupported(
                "this build of the node has no driver for that bucket; use s3://, gs:// or az://, and build it with --features driver-s3, driver-gcs or driver-azure",
            )
            .with("destination", uri)
        })?;
        Ok(Self {
            repository: Repository::in_bucket(Arc::clone(&store), uri.to_string(), holder),
            bucket: Some((uri.clone(), store)),
        })
    }

    /// The backups beside a node's contents are changed by that node alone.
    pub(super) async fn check_is_no_nodes(&self) -> Result<()> {
        let Some((uri, store)) = &self.bucket else {
            return Ok(());
        };
        for record in OWNER_RECORDS {
            if !store.list(record, None, 1).await?.objects.is_empty() {
                let message = "a node keeps its contents under this prefix; name another prefix";
                return Err(Error::conflict(message).with("destination", uri));
            }
        }
        Ok(())
    }
}
