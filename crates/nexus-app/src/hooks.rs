//! Connects the automation of a zone to that of its parent, its subzones and its other sites.

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::{Consistency, SetTags};
use nexus_automation::{HookRelay, SiteList, SiteRelay};
use nexus_dispatch::AnyRequest;
use nexus_federation::{HookSender, InheritableRules, Parent, Site, Subzone};
use nexus_kernel::{Error, Result};
use nexus_service_api::Context;
use serde_json::Value;

use crate::errors::stopping;
use crate::{ServedZone, WeakZone};

pub(crate) struct ZoneHooks(pub WeakZone);

impl ZoneHooks {
    fn zone(&self) -> Result<ServedZone> {
        self.0.upgrade().ok_or_else(stopping)
    }
}

pub(crate) async fn answer(zone: &ServedZone, sender: HookSender, message: Value) -> Result<Value> {
    let hooks = &zone.services.automation()?.hooks;
    match sender {
        HookSender::Subzone { zone, path } => hooks.answer_subzone(&zone, &path, message).await,
        HookSender::Parent(guest) => hooks.answer_parent(*guest, message).await,
    }
}

/// Performs in the root zone what another site of `zone` asks for, if this site has approved it.
pub(crate) async fn answer_site(root: &ServedZone, zone: &str, message: &[u8]) -> Result<Bytes> {
    let message = serde_json::from_slice(message).map_err(|_| {
        Error::unsupported(
            "a message from another site cannot be read; run one release at all sites",
        )
    })?;
    let reply = root
        .services
        .automation()?
        .answer_site(zone, message)
        .await?;
    Ok(reply.to_string().into())
}

#[async_trait]
impl SiteRelay for ZoneHooks {
    async fn ask(&self, zone: &str, message: Value) -> Result<Value> {
        self.zone()?.site()?.ask_automation(zone, message).await
    }

    async fn ask_site(&self, zone: &str, site: u64, message: Value) -> Result<Value> {
        let root = self.zone()?.site()?;
        root.ask_automation_at(zone, site, message).await
    }

    fn sites(&self, zone: &str) -> Result<SiteList> {
        let mut list = SiteList::default();
        for site in self.zone()?.site()?.sites_of(zone) {
            if site.is_here {
                list.own = Some(site.id);
            } else if !site.is_witness {
                list.others.push((site.id, site.name));
            }
        }
        Ok(list)
    }

    fn is_eventual(&self) -> bool {
        self.zone()
            .is_ok_and(|it| it.mode() == Consistency::Eventual)
    }

    fn admit_write(&self) -> Result<Box<dyn Send>> {
        let Some(zone) = self.0.upgrade() else {
            return Ok(Box::new(()));
        };
        // All changes are admitted alike.
        let change = AnyRequest::new(SetTags::default());
        Ok(Box::new(zone.admit_write(&change)?))
    }
}

#[async_trait]
impl HookRelay for ZoneHooks {
    async fn ask_parent(&self, message: Value) -> Result<Value> {
        self.zone()?.site()?.ask_hooks_above(message).await
    }

    async fn ask_subzone(&self, who: &Context, point: u64, message: Value) -> Result<Value> {
        self.zone()?
            .site()?
            .ask_hooks_below(who, point, message)
            .await
    }
}

#[async_trait]
impl InheritableRules for ZoneHooks {
    fn name(&self) -> &'static str {
        "hooks"
    }

    async fn hand_down(&self, _: &Site, subzone: &Subzone) -> Result<Value> {
        let zone = self.zone()?;
        let automation = zone.services.automation.as_ref();
        automation.map_or(Ok(Value::Null), |it| it.hooks.hand_down(&subzone.path))
    }

    async fn inherit(&self, _: &Site, _: &Parent, rules: &Value) -> Result<()> {
        let zone = self.zone()?;
        if rules.is_null() && zone.services.automation.is_none() {
            return Ok(());
        }
        zone.services
            .automation()?
            .hooks
            .inherit(rules.clone())
            .await
    }
}
