//! Connects the rules of an eventual zone to the zone's services.

use std::collections::BTreeMap;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_federation::mechanisms::RuleKeeper;
use nexus_fs::TreeErasure;
use nexus_kernel::Result;
use nexus_service_api::Context;

use crate::errors::stopping;
use crate::operations::erase_derived;
use crate::{ServedZone, WeakZone};

/// Precedes the id of a link in the name of a credential.
const LINK: &str = "link/";

pub(crate) struct ZoneRules(pub WeakZone);

impl ZoneRules {
    fn zone(&self) -> Result<ServedZone> {
        self.0.upgrade().ok_or_else(stopping)
    }
}

#[async_trait]
impl RuleKeeper for ZoneRules {
    fn credentials(&self) -> Result<BTreeMap<String, Option<Bytes>>> {
        let zone = self.zone()?;
        let mut all = zone.services.people()?.credential_limits();
        for id in zone.services.links()?.ids() {
            all.insert(format!("{LINK}{id}"), Some(Bytes::new()));
        }
        Ok(all)
    }

    async fn narrow(&self, name: &str, limits: Option<Bytes>) -> Result<()> {
        let zone = self.zone()?;
        match name.strip_prefix(LINK) {
            Some(id) if limits.is_none() => zone.services.links()?.end(id).await,
            _ => {
                zone.services
                    .people()?
                    .narrow_credential(name, limits)
                    .await
            }
        }
    }

    async fn hooks(&self) -> Result<BTreeMap<String, Option<Bytes>>> {
        let zone = self.zone()?;
        let (hooks, mut all) = (&zone.services.automation()?.hooks, BTreeMap::new());
        for hook in hooks.list(&zone.files(Context::system())).await? {
            if let Some(definition) = hooks.shared_definition(&hook.name).await? {
                all.insert(hook.name, Some(definition));
            }
        }
        Ok(all)
    }

    async fn receive_hook(&self, name: &str, definition: Option<Bytes>) -> Result<()> {
        let zone = self.zone()?;
        let hooks = &zone.services.automation()?.hooks;
        hooks.receive_definition(name, definition).await
    }

    async fn erase_derived(&self, erasure: TreeErasure) -> Result<Vec<String>> {
        let zone = self.zone()?;
        let files = zone.files(Context::system());
        let report = erase_derived(&files, &zone.services, erasure).await?;
        Ok(report.unfinished)
    }
}
