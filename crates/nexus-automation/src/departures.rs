//! Finds the automation that acts as somebody who is leaving.

use std::collections::BTreeSet;

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Service;
use nexus_services::register::Registered;
use serde::Deserialize;

use crate::Automation;
use crate::context::{Owner, decode};
use crate::exporters::Exporter;
use crate::plugins::Installed;
use crate::webhooks::Webhook;
use crate::workflows::EnabledRecord;

/// The services whose records have an owner.
const OWNED: [Service; 4] = [
    EnabledRecord::SERVICE,
    Webhook::SERVICE,
    Exporter::SERVICE,
    Installed::SERVICE,
];

#[derive(Deserialize)]
struct Owned {
    owner: Owner,
}

#[compile_once]
impl Automation {
    /// Names the automation that uses the permissions of `actors`, and so ends with their credentials.
    #[doc(hidden)]
    pub async fn acting_as(&self, actors: &BTreeSet<String>) -> Result<Vec<String>> {
        let (settings, mut found) = (self.workflows.context.zone.settings(), Vec::new());
        for service in OWNED {
            let Some(rows) = settings.rows(service) else {
                continue;
            };
            let mut page = rows.list(None, 100).await?;
            while let Some(last) = page.last() {
                for row in &page {
                    if actors.contains(&decode::<Owned>(&row.value)?.owner.actor) {
                        found.push(format!(
                            "{} {}",
                            service.name.trim_end_matches('s'),
                            row.name
                        ));
                    }
                }
                page = rows.list(Some(&last.name), 100).await?;
            }
        }
        Ok(found)
    }
}
