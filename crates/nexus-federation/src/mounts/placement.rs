//! Tells a subzone where it is in the tree, and a mounted zone where a guest's home directory is.

use async_trait::async_trait;
use nexus_api::path::is_within;
use nexus_api::personal::{Home, Placement};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::{Principal, Service, guest};
use nexus_services::sharing::Surroundings;
use serde_json::Value;

use crate::mounts::mapping::rebase;
use crate::mounts::rules::{Parent, Subzone};
use crate::site::{InheritableRules, Site};
use crate::state::Federation;
use crate::transport::calls::{decode, encode};

/// The service whose rows are the registered memory directories, by path.
const REGISTERED: Service = Service {
    name: "memories",
    secret: false,
};
const REGISTERED_MAX: usize = 1_000;

/// Hands down the [`Surroundings`] of a subzone.
pub(crate) struct PlacementRules;

#[async_trait]
impl InheritableRules for PlacementRules {
    fn name(&self) -> &'static str {
        "placement"
    }

    async fn hand_down(&self, parent: &Site, subzone: &Subzone) -> Result<Value> {
        let state = &parent.state;
        let above = state.shares.surroundings().unwrap_or_default();
        let path = above.placement.in_tree(&subzone.path).into_owned();
        let mut registered = above.registered.clone();
        let rows = state.zone.settings().rows(REGISTERED);
        if let Some(rows) = rows {
            let own = rows.list(None, REGISTERED_MAX).await?;
            registered.extend(
                own.iter()
                    .map(|row| above.placement.in_tree(&row.name).into_owned()),
            );
        }
        registered.retain(|root| is_within(root, &path) || is_within(&path, root));
        let id_prefix = match above.placement.is_subzone() {
            true => above.placement.id_prefix.clone(),
            false => guest::qualify(&state.name, ""),
        };
        Ok(encode(Surroundings {
            placement: Placement { id_prefix, path },
            registered,
        }))
    }

    async fn inherit(&self, subzone: &Site, _: &Parent, rules: &Value) -> Result<()> {
        subzone
            .state
            .shares
            .set_surroundings(decode(rules.clone())?)
            .await
    }
}

#[compile_once]
impl Federation {
    /// Gives a guest its home. At a border, that is relative to the inode `mounted`.
    pub(crate) async fn with_home(
        &self,
        guest: Principal,
        mut home: Home,
        mounted: Option<u64>,
    ) -> Result<Principal> {
        let placement = self.shares.placement();
        if let (Some(directory), Some(mounted)) = (&mut home.directory, mounted) {
            let top = self.mounted_directory(mounted).await?;
            rebase(directory, "/", &placement.in_tree(&top));
        }
        Ok(guest.with_home(placement, home))
    }
}
