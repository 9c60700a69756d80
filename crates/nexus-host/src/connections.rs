//! What connects a restored node to the systems around the original, and how a copy is detached.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_api::ROOT_ZONE;
use nexus_automation::Automation;
use nexus_fs::{Stores, Zone};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::{Expect, detached_copy};
use nexus_store_api::{ExternalStore, OpenExternal};

use crate::credentials::valid_in;
use crate::storage::{Storage, open_bare};

/// The setting that marks the root zone of a copy.
const COPY: &str = "detached-copy";

pub(crate) async fn is_copy(root: &Zone) -> Result<bool> {
    Ok(root.settings().get(COPY).await?.is_some())
}

/// The sites, peers, attached stores and automation of a restored node.
#[derive(Default)]
pub struct Connections {
    /// Whether the node is detached from them. Otherwise it takes them over.
    pub is_copy: bool,
    /// A description of each.
    pub names: Vec<String>,
    /// The credentials with which others can connect to the node.
    pub(crate) credentials: Vec<String>,
}

impl Connections {
    /// Adds those of a zone that has just been imported, and prepares the zone to take them over or to
    /// leave them alone. The root zone comes first.
    pub(crate) async fn add(&mut self, stores: &Stores, name: &str) -> Result<()> {
        let zone = open_bare(stores, name).await?;
        let found = self.prepare(&zone, name).await;
        let found = zone.close().await.and(found)?;
        self.names.extend(found.into_iter().map(|it| match name {
            ROOT_ZONE => it,
            _ => format!("{it}, in the zone {name}"),
        }));
        Ok(())
    }

    async fn prepare(&mut self, zone: &Zone, name: &str) -> Result<Vec<String>> {
        let settings = zone.settings();
        if name == ROOT_ZONE && self.is_copy {
            // An earlier release would ignore the mark, and contact the original's webhooks and peers.
            zone.raise_format_for_subzones().await?;
            settings.put(COPY, Some("true".into()), Expect::Any).await?;
            zone.renew_origin().await?;
        } else if name == ROOT_ZONE {
            self.is_copy = is_copy(zone).await?;
        }
        let mut found = nexus_app::prepare_restored(&*settings, self.is_copy).await?;
        for store in zone.list_external(Arc::new(NoStores)).await? {
            found.push(format!("the store attached at {}", store.path));
        }
        found.extend(Automation::registrations(&*settings).await?);
        self.credentials.extend(valid_in(zone, name).await?);
        Ok(found)
    }
}

/// Refuses to put a copy under a bucket prefix that may be another node's. It writes nothing.
pub(crate) async fn check_bucket_is_empty(storage: &Storage) -> Result<()> {
    let Some(uri) = &storage.bucket else {
        return Ok(());
    };
    let in_use = || {
        Error::conflict(
            "a copy needs an empty bucket prefix, because one in use may be the original node's; set \
             `object_store` to another prefix or to local:, and name the backups as the source",
        )
        .with("object_store", uri)
    };
    match storage
        .drivers
        .open_bucket(&uri.split_encryption()?.0, false)
        .await
    {
        Ok(Some(bucket)) if !bucket.list("", None, 1).await?.objects.is_empty() => Err(in_use()),
        // The prefix has a data key.
        Err(error) if error.kind() == Kind::Conflict => Err(in_use()),
        opened => opened.map(drop),
    }
}

/// Refuses to open the attached stores of a copy.
pub(crate) struct NoStores;

#[async_trait]
impl OpenExternal for NoStores {
    fn check(&self, _address: &str) -> Result<()> {
        Err(detached_copy("attached stores"))
    }

    async fn open(&self, _address: &str, _writable: bool) -> Result<Arc<dyn ExternalStore>> {
        Err(detached_copy("attached stores"))
    }
}
