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
    /// A caller whose rights cannot be looked up again, such as a guest. Its job cannot resume.
    InMemory {
        #[serde(skip)]
        principal: Option<Arc<Principal>>,
    },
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

    /// Like [`of`](Self::of), but the owner never has more rights than the caller.
    pub(super) async fn exactly(who: &Arc<Principal>, zone: &ServedZone) -> Self {
        let owner = Self::of(who, zone);
        let is_caller = |it: &Principal| {
            it.actor() == who.actor() && it.rights == who.rights && it.prefix == who.prefix
        };
        let bearer = owner.bearer(zone).await;
        match bearer {
            Ok(Some(bearer)) if who.guest().is_none() && is_caller(&bearer) => owner,
            _ => Self::InMemory {
                principal: Some(Arc::clone(who)),
            },
        }
    }

    /// Returns a `Session` with the owner's current rights.
    #[nexus_macros::compile_once]
    pub(super) async fn files(&self, zone: &ServedZone, needs_admin: bool) -> Result<Session> {
        // Only its administrators may use a key of the root zone in another zone.
        let needs_admin = needs_admin || matches!(self, Self::Root(_));
        let bearer = self.bearer(zone).await?;
        let bearer = bearer.filter(|who| !needs_admin || who.rights == Rights::Admin);
        let bearer = bearer.ok_or_else(|| {
            Error::denied(match needs_admin {
                true => {
                    "the key or account that started this job is no longer valid, or has lost its \
                     admin rights; start the job again with an admin key"
                }
                false => {
                    "the key, account or mount through which this job was started has changed or \
                     ended; repeat the command with a valid key"
                }
            })
        })?;
        Ok(zone.files(Context::new(Arc::new(bearer))))
    }

    async fn bearer(&self, zone: &ServedZone) -> Result<Option<Principal>> {
        Ok(match self {
            Self::System => Some(Principal::system()),
            Self::Local(voucher) => zone.services.people()?.bearer(voucher),
            Self::Root(voucher) => bearer_in_root(zone, voucher).await?.map(|who| Principal {
                id: who.id + ROOT_ADMINISTRATOR_SUFFIX,
                zone: zone.app.zone_id.clone(),
                ..who
            }),
            Self::InMemory { principal } => {
                let who = principal.as_deref().ok_or_else(cannot_resume)?;
                who.check_in_force(|| zone.app.clock.now())
                    .is_ok()
                    .then(|| who.clone())
            }
        })
    }
}

/// Returns the error for a job that has lost what it kept only in memory.
pub(super) fn cannot_resume() -> Error {
    Error::conflict(
        "a restart or a move of the zone interrupted this job, and it cannot resume by itself; \
         repeat the command to do the rest",
    )
}

async fn bearer_in_root(zone: &ServedZone, voucher: &Voucher) -> Result<Option<Principal>> {
    match (zone.root(), &zone.services.member) {
        (Some(root), _) => Ok(root.services.people()?.bearer(voucher)),
        (None, Some(member)) => member.bearer_in_root(voucher.clone()).await,
        (None, None) => Err(stopping()),
    }
}
