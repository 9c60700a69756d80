//! Sends the sign-in requests of browsers to the zone that stores their key.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::ROOT_ZONE;
use nexus_kernel::{Kind, Result};
use nexus_macros::compile_once;
use nexus_services::identity::{LoginRequest, LoginSecret, LoginStep, zone_of_key};

use crate::{ConsistencyLevel, ServedZone};

#[compile_once]
impl ServedZone {
    /// Creates or ends a login or a sign-in link, for a browser that has opened this zone.
    pub async fn browser_login(&self, step: LoginStep, secret: &str) -> Result<LoginSecret> {
        let home = zone_of_key(secret).ok_or_else(|| step.refusal())?;
        let request = LoginRequest {
            step,
            secret: secret.to_owned(),
            zone: self.app.zone_id.clone(),
        };
        if home == self.app.zone_id {
            return self.services.people()?.browser_login(request).await;
        }
        if let Some(member) = &self.services.member {
            return match Arc::clone(member).browser_login_in(home, request).await {
                Err(error) if error.kind() == Kind::NotFound => Err(step.refusal()),
                answer => answer,
            };
        }
        let (root, zones) = self.root_or_self().zones()?;
        if home == ROOT_ZONE {
            return root.services.people()?.browser_login(request).await;
        }
        let level = root.services.gate.is_some().then(ConsistencyLevel::now);
        let open = zones.enter(&root, home, level).await?;
        let open = open.ok_or_else(|| step.refusal())?;
        let _in_use = open.in_use(Duration::ZERO);
        open.zone.services.people()?.browser_login(request).await
    }
}
