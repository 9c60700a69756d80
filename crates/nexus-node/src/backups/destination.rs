//! Where backups are.

use std::sync::Arc;

use futures::FutureExt;
use nexus_backup::{Repository, check_is_local, is_url};
use nexus_kernel::{Error, ObjectStore, Result};
use nexus_text::{expand_path, is_unexpanded};

use crate::config::{Config, StoreUri, paths};
use crate::{certificate, drivers};

/// What the objects begin with that say which node keeps its contents in a bucket prefix.
const OWNER_RECORDS: [&str; 2] = ["nexus-store", "owners/"];

#[derive(Clone)]
pub(crate) struct Destination {
    pub repository: Repository,
    /// None for a folder.
    pub bucket: Option<(StoreUri, Arc<dyn ObjectStore>)>,
}

impl Destination {
    /// A folder or a bucket, for whoever runs `nexus-node`.
    pub(crate) async fn named(name: &str) -> Result<Self> {
        if is_url(name) {
            return Self::to_read(&name.parse().map_err(Error::invalid)?).await;
        }
        check_is_local(name)?;
        let folder = match is_unexpanded(name) {
            true => expand_path(name, paths::variable)
                .map_err(|why| Error::invalid(why.to_string()).with("folder", name))?,
            false => name.into(),
        };
        Ok(Self {
            repository: Repository::in_folder(folder.into()),
            bucket: None,
        })
    }

    /// A request reaches only the buckets that it could mount too.
    pub(super) async fn requested(url: &str, config: &Config) -> Result<Self> {
        if !is_url(url) {
            return Err(Error::invalid(
                "the node backs up to buckets only, like s3://BUCKET/PREFIX; for a folder run `nexus backup FOLDER`",
            ));
        }
        let uri: StoreUri = url.parse().map_err(Error::invalid)?;
        if !config.mountable.iter().any(|begin| url.starts_with(begin)) {
            return Err(Error::denied(
                "the setting `mountable` of this node does not allow that bucket; add the beginning of its URL there",
            )
            .with("destination", uri));
        }
        let holder = format!("{} {}", certificate::host_name(), config.data.display());
        Self::in_bucket(&uri, Some(&holder)).await
    }

    pub(crate) async fn in_bucket(uri: &StoreUri, holder: Option<&str>) -> Result<Self> {
        Self::open(uri, holder, true).await
    }

    /// For a restore, whose credentials may be read-only.
    pub(crate) async fn to_read(uri: &StoreUri) -> Result<Self> {
        Self::open(uri, None, false).await
    }

    async fn open(uri: &StoreUri, holder: Option<&str>, writable: bool) -> Result<Self> {
        let store = drivers::bare_bucket_for(uri, writable).boxed().await?.ok_or_else(|| {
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

/// Whether two URLs name the same prefix on the same server, whatever their other options are.
pub(crate) fn is_same_place(one: &StoreUri, other: &StoreUri) -> bool {
    fn place(uri: &StoreUri) -> (&str, &str, Option<&str>) {
        let (path, options) = uri.rest().split_once('?').unwrap_or((uri.rest(), ""));
        let mut options = options.split('&');
        let endpoint = options.find_map(|option| option.strip_prefix("endpoint="));
        let endpoint = endpoint.map(|url| url.trim_end_matches('/'));
        (uri.scheme(), path.trim_end_matches('/'), endpoint)
    }
    place(one) == place(other)
}
