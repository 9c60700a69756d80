//! Resolves and opens a backup destination, which is a folder or a bucket.

use std::sync::Arc;

use nexus_backup::{Repository, check_is_local, is_url, split_encryption};
use nexus_kernel::{Error, ObjectStore, Result};
use nexus_platform::process::variable;
use nexus_store_api::store_uri::StoreUri;
use nexus_text::{expand_path, is_unexpanded};

use crate::environment::Environment;
use crate::storage::{Drivers, Storage};

/// The prefixes of the object keys that record which node stores its file contents under a bucket
/// prefix.
const OWNER_RECORDS: [&str; 2] = ["nexus-store", "owners/"];

#[derive(Clone)]
pub(crate) struct Destination {
    pub repository: Repository,
    /// The bucket's URL and object store, or `None` for a folder.
    pub bucket: Option<(StoreUri, Arc<dyn ObjectStore>)>,
}

impl Destination {
    /// Opens a folder or bucket to restore from, by default the node's own bucket. The credentials
    /// may be read-only.
    pub(crate) async fn to_read(name: Option<&str>, storage: &Storage) -> Result<Self> {
        let uri = match name {
            Some(folder) if !is_url(folder) => {
                return Self::in_folder(folder, &*storage.drivers).await;
            }
            Some(url) => url.parse().map_err(Error::invalid)?,
            None => storage.bucket.clone().ok_or_else(|| {
                Error::invalid(
                    "specify the folder or bucket that holds the backups, or set \
                 `object_store` to the lost node's bucket",
                )
            })?,
        };
        Self::open(&*storage.drivers, &uri, None, false).await
    }

    async fn in_folder(name: &str, drivers: &dyn Drivers) -> Result<Self> {
        let (name, is_encrypted) = split_encryption(name);
        let masters = is_encrypted.then(|| drivers.master_keys()).transpose()?;
        check_is_local(name)?;
        let folder = match is_unexpanded(name) {
            true => expand_path(name, variable)
                .map_err(|why| Error::invalid(why.to_string()).with("folder", name))?,
            false => name.into(),
        };
        Ok(Self {
            repository: Repository::open_folder(folder.into(), masters, false).await?,
            bucket: None,
        })
    }

    /// Opens a bucket that a request names. Only buckets that the `mountable` setting allows can be
    /// used.
    pub(super) async fn requested(url: &str, environment: &Environment) -> Result<Self> {
        if !is_url(url) {
            return Err(Error::invalid(
                "the node backs up only to buckets, such as s3://BUCKET/PREFIX; to back \
                 up to a folder, run `nexus backup FOLDER`",
            ));
        }
        let uri: StoreUri = url.parse().map_err(Error::invalid)?;
        if !environment
            .mountable
            .iter()
            .any(|begin| url.starts_with(begin))
        {
            return Err(Error::denied(
                "this node's `mountable` setting does not allow that bucket; add a prefix \
                 of its URL to the setting",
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

    /// Keeps a node that encrypts its contents from backing them up unencrypted by mistake.
    pub(super) fn check_states_encryption(&self, storage: &Storage) -> Result<()> {
        let own = storage.bucket.as_ref();
        if let Some((uri, _)) = &self.bucket
            && own.is_some_and(StoreUri::is_encrypted)
            && uri.split_encryption()?.0 == *uri
        {
            let message = "this node encrypts its bucket, but this backup would be unencrypted; \
                 add client_encryption=true to the URL, or client_encryption=false to accept that";
            return Err(Error::invalid(message).with("destination", uri));
        }
        Ok(())
    }

    /// Returns an error if a node stores its file contents under this prefix. Only that node may
    /// change the backups there.
    pub(crate) async fn check_holds_no_contents(&self) -> Result<()> {
        let Some((uri, store)) = &self.bucket else {
            return Ok(());
        };
        for record in OWNER_RECORDS {
            if !store.list(record, None, 1).await?.objects.is_empty() {
                let message =
                    "a node stores its file contents under this prefix; choose another prefix";
                return Err(Error::conflict(message).with("destination", uri));
            }
        }
        Ok(())
    }
}
