//! Connects the hooks of a zone to those of its parent and its subzones.

use async_trait::async_trait;
use nexus_automation::HookRelay;
use nexus_federation::{HookSender, InheritableRules, Parent, Site, Subzone};
use nexus_kernel::Result;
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
