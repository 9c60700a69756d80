//! Connects the rules of an eventual zone to the zone's services.

use std::collections::BTreeMap;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_federation::mechanisms::RuleKeeper;
use nexus_fs::TreeErasure;
use nexus_kernel::Result;
use nexus_service_api::Context;
use nexus_services::identity::LINK_CREDENTIAL;

use crate::errors::stopping;
use crate::operations::erase_derived;
use crate::{ServedZone, WeakZone};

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
            all.insert(format!("{LINK_CREDENTIAL}{id}"), Some(Bytes::new()));
        }
        Ok(all)
    }

    async fn narrow(&self, name: &str, limits: Option<Bytes>) -> Result<()> {
        let zone = self.zone()?;
        match name.strip_prefix(LINK_CREDENTIAL) {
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
        let all = zone.services.automation()?.rules().await;
        Ok(all.into_iter().map(|it| (it.0, Some(it.1))).collect())
    }

    async fn receive_hook(&self, name: &str, definition: Option<Bytes>) -> Result<()> {
        let zone = self.zone()?;
        let automation = zone.services.automation()?;
        automation.receive_rule(name, definition).await
    }

    async fn erase_derived(&self, erasure: TreeErasure) -> Result<Vec<String>> {
        let zone = self.zone()?;
        let files = zone.files(Context::system());
        let report = erase_derived(&files, &zone.services, erasure).await?;
        Ok(report.unfinished)
    }
}
