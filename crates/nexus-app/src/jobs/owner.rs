//! The credential whose rights a job uses. It is looked up again while the job runs.

use std::sync::Arc;

use nexus_fs::Session;
use nexus_kernel::{Error, Result};
use nexus_service_api::{Context, Principal, Rights};
use nexus_services::identity::Voucher;
use serde::{Deserialize, Serialize};

use crate::errors::stopping;
use crate::{ROOT_ADMINISTRATOR_SUFFIX, ServedZone, is_root_administrator};

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum JobOwner {
    /// The node itself, or a program that embeds it and authenticates callers in its own way.
    System,
    /// A key or an account of the job's zone.
    Local(Voucher),
    /// A key of the root zone, for a job in another zone.
    Root(Voucher),
}

impl JobOwner {
    pub(super) fn of(who: &Principal, zone: &ServedZone) -> Self {
        match (&who.key_id, &zone.services.people) {
            // The site that runs the job may not know the key.
            _ if is_root_administrator(who) && zone.check_not_shared().is_err() => Self::System,
            (Some(key), Some(_)) if is_root_administrator(who) && !zone.is_root() => {
                Self::Root(Voucher::Key(key.clone()))
            }
            (_, Some(people)) => people.voucher(who).map_or(Self::System, Self::Local),
            (_, None) => Self::System,
        }
    }

    /// Returns a `Session` with the owner's current rights, which must be an administrator's.
    #[nexus_macros::compile_once]
    pub(super) async fn files(&self, zone: &ServedZone) -> Result<Session> {
        let bearer = match self {
            Self::System => Some(Principal::system()),
            Self::Local(voucher) => zone.services.people()?.bearer(voucher),
            Self::Root(voucher) => bearer_in_root(zone, voucher).await?.map(|who| Principal {
                id: who.id + ROOT_ADMINISTRATOR_SUFFIX,
                zone: zone.app.zone_id.clone(),
                ..who
            }),
        };
        let bearer = bearer.filter(|who| who.rights == Rights::Admin);
        let bearer = bearer.ok_or_else(|| {
            Error::denied(
                "the key or account that started this job is no longer valid, or has lost its \
                 admin rights; start the job again with an admin key",
            )
        })?;
        Ok(zone.files(Context::new(Arc::new(bearer))))
    }
}

async fn bearer_in_root(zone: &ServedZone, voucher: &Voucher) -> Result<Option<Principal>> {
    match (zone.root(), &zone.services.member) {
        (Some(root), _) => Ok(root.services.people()?.bearer(voucher)),
        (None, Some(member)) => member.bearer_in_root(voucher.clone()).await,
        (None, None) => Err(stopping()),
    }
}
