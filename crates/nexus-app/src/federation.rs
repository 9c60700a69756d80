//! Connects a zone to the other zones of its node, for the mounts between them.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::{CreateZone, DestroyZone, ImportZone, NewKey, ROOT_ZONE, ask};
use nexus_federation::{Node, Site};
use nexus_fs::ExportOptions;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use crate::app::offered;
use crate::local::Local;
use crate::{OpenZone, ServedZone};

/// The interval at which interrupted mounts and unmounts are finished.
const RECONCILE_EVERY: Duration = Duration::from_secs(30);

/// A zone's view of its node.
struct Neighbours {
    zone: ServedZone,
    /// Keeps a zone that was entered through a mount from being closed as idle.
    _in_use: Option<OpenZone>,
}

#[compile_once]
impl ServedZone {
    /// Returns this zone as a part of a tree of zones.
    ///
    /// # Errors
    ///
    /// `Unsupported` if the server has no federation service.
    pub fn site(&self) -> Result<Site> {
        self.site_holding(None)
    }

    fn site_holding(&self, in_use: Option<OpenZone>) -> Result<Site> {
        let state = offered(
            self.services.federation.clone(),
            "this server cannot mount zones; run a node to use mounts",
        )?;
        let node = Neighbours {
            zone: self.clone(),
            _in_use: in_use,
        };
        Ok(Site::new(
            state,
            Arc::new(Local::of_served(self.clone())),
            Arc::new(node),
        ))
    }

    /// Periodically reconciles the mounts of the root zone and of all open zones.
    pub(crate) async fn reconcile_mounts(self) {
        let sweeps = async {
            loop {
                tokio::time::sleep(RECONCILE_EVERY).await;
                let others = self.services.zones.iter().flat_map(|zones| zones.served());
                let zones: Vec<Self> = others.chain([self.clone()]).collect();
                for zone in zones {
                    if let Ok(site) = zone.site() {
                        site.sweep().await;
                    }
                }
            }
        };
        self.app.closing.run_until_cancelled(sweeps).await;
    }

    /// Creates a zone and, if the request asks for it, mounts it.
    pub(crate) async fn create_zone(
        &self,
        who: &Context,
        mut request: CreateZone,
    ) -> Result<NewKey> {
        let (root, zones) = self.zones()?;
        let (name, at) = (request.name.clone(), request.at.take());
        zones.entries().permit_life_cycle(who).await?;
        if let Some(path) = &at {
            root.site()?.check_mount_point(who, path).await?;
        }
        let key = zones.create(root.clone(), who.clone(), request).await?;
        if let Some(path) = &at
            && let Err(error) = root.site()?.mount_new_zone(who, &name, path).await
        {
            // If the mount was made after all, the zone is referenced and stays.
            let confirm = name.clone();
            return Err(
                match self
                    .destroy_zone(who, ask!(DestroyZone { name, confirm }))
                    .await
                {
                    Ok(_) => error,
                    Err(_) => error.with("created", "the zone exists; see `nexus zones mounts`"),
                },
            );
        }
        Ok(crate::operations::to_new_key(key))
    }

    /// Destroys a zone that nothing refers to, and releases the references that it held.
    pub(crate) async fn destroy_zone(
        &self,
        who: &Context,
        request: DestroyZone,
    ) -> Result<nexus_api::ZoneInfo> {
        let (root, zones) = self.zones()?;
        zones.entries().permit_life_cycle(who).await?;
        let site = root.site().ok().filter(|_| request.name != ROOT_ZONE);
        let Some(site) = site else {
            return zones.destroy(who.clone(), request).await;
        };
        let name = request.name.clone();
        let destroy = async { zones.destroy(who.clone(), request).await };
        site.destroy_unreferenced(&name, destroy).await
    }
}

#[async_trait]
impl Node for Neighbours {
    async fn site(&self, name: &str) -> Result<Option<Site>> {
        let root = self.zone.root().unwrap_or_else(|| self.zone.clone());
        if name == ROOT_ZONE {
            return match root.app.zone_id == ROOT_ZONE {
                true => root.site().map(Some),
                false => Err(Error::unavailable(
                    "the node is stopping; retry when it has restarted",
                )),
            };
        }
        let (root, zones) = self.zone.zones()?;
        let Some(open) = zones.enter(&root, name, None).await? else {
            return Ok(None);
        };
        drop(open.in_use(Duration::ZERO));
        open.zone.clone().site_holding(Some(open)).map(Some)
    }

    fn zone_names(&self) -> Vec<String> {
        let all = self.zone.zones().map(|(_, zones)| zones.entries().all());
        let live = all
            .into_iter()
            .flatten()
            .filter(|zone| !zone.destroyed && !zone.is_staged());
        live.map(|zone| zone.name.clone()).collect()
    }

    async fn create_zone(&self, name: &str) -> Result<NewKey> {
        let request = ask!(CreateZone {
            name: name.to_owned()
        });
        self.zone.create_zone(&Context::system(), request).await
    }

    /// A restore skips revisions, so the zone is restored from its own archive.
    async fn skip_revisions(&self, name: &str) -> Result<()> {
        let ((root, zones), system) = (self.zone.zones()?, Context::system());
        let open = zones.enter(&root, name, None).await?;
        let open =
            open.ok_or_else(|| Error::conflict("the new zone was destroyed during the split"))?;
        let archive = open
            .zone
            .files(system.clone())
            .export_zone(ExportOptions { secrets: true })
            .await?;
        let request = ask!(ImportZone {
            name: name.to_owned(),
            replace: true
        });
        drop(open);
        zones
            .restore(root, system, request, archive)
            .await
            .map(drop)
    }

    async fn destroy_zone(&self, name: &str) -> Result<()> {
        let request = ask!(DestroyZone {
            name: name.to_owned(),
            confirm: name.to_owned()
        });
        self.zone
            .destroy_zone(&Context::system(), request)
            .await
            .map(drop)
    }

    fn admit(&self) -> Result<()> {
        self.zone.admit()
    }

    fn public_url(&self) -> Option<String> {
        self.zone.services.public_url.clone()
    }

    fn fingerprint(&self) -> Option<String> {
        let root = self.zone.root().unwrap_or_else(|| self.zone.clone());
        root.services
            .tls
            .as_ref()
            .map(|tls| tls.fingerprint().to_owned())
    }
}
