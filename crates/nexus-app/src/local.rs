//! The dispatcher that runs API operations in this process.

use nexus_api::Retry;
use nexus_dispatch::{Answering, AnyRequest, Caller, Dispatcher};
use nexus_federation::session;
use nexus_fs::{Session, Zone};
use nexus_kernel::{Error, Result};
use nexus_service_api::{Context, KeyService};

use crate::cost::Cost;
use crate::errors::offered;
use crate::operations::table;
use crate::reach::reach_of;
use crate::{ServedZone, Services};

/// A dispatcher that runs each request with its handler from the operation table.
pub struct Local {
    files: Zone,
    served: Option<ServedZone>,
}

/// The context that the handler of an operation receives.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Call {
    /// The zone's files, accessed with the caller's rights.
    pub(crate) files: Session,
    served: Option<ServedZone>,
}

impl Local {
    /// Returns a dispatcher for a zone without keys or services. Operations that need them return
    /// `Unsupported`.
    #[must_use]
    pub const fn of_files(files: Zone) -> Self {
        let served = None;
        Self { files, served }
    }

    pub(crate) fn of_served(zone: ServedZone) -> Self {
        Self {
            files: zone.app.zone.clone(),
            served: Some(zone),
        }
    }
}

impl Dispatcher for Local {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        match &self.served {
            Some(zone) if zone.needs_home(caller, &request) => zone.through_home(caller, request),
            _ => self.run(caller, request),
        }
    }
}

impl Local {
    pub(crate) fn run<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        let Some(handler) = table().handler(&request) else {
            let error = Error::unsupported("this server does not support the operation");
            let error = error.with("operation", request.row.name);
            return Box::pin(std::future::ready(Err(error)));
        };
        let mut files = session(&self.files, caller.context.clone());
        if let Some(name) = &caller.idempotency
            && request.policy.retry == Retry::WithKey
        {
            files = files.once(&name.key, &name.request);
        }
        let (served, tenant, cost) = (self.served.clone(), files.tenant(), Cost::of(&request));
        Box::pin(tenant.scope(async move {
            if files.may_miss_deferred_changes() {
                let reach = reach_of(&request);
                files.recall_subtrees(reach.as_deref()).await;
            }
            let write = served
                .as_ref()
                .map_or(Ok(None), |zone| zone.admit_write(&request))?;
            let shared = served
                .as_ref()
                .and_then(|zone| zone.shared_change(&request));
            if let Some(shared) = &shared {
                Box::pin(shared.prepare()).await;
            }
            let mut answer = cost
                .charge(handler(Call { files, served }, request))
                .await
                .map_err(|error| match &shared {
                    Some(shared) => shared.explain(error),
                    None => error,
                })?;
            if let Some(write) = write {
                write.finish(&mut answer);
            }
            if let Some(shared) = shared {
                let warnings = Box::pin(shared.warnings()).await;
                answer.warnings.extend(warnings);
            }
            Ok(answer)
        }))
    }
}

impl Call {
    pub(crate) fn context(&self) -> &Context {
        self.files.context()
    }

    pub(crate) fn services(&self) -> Result<&Services> {
        Ok(&self.zone()?.services)
    }

    pub(crate) fn keys(&self) -> Result<&dyn KeyService> {
        Ok(&*self.zone()?.app.keys)
    }

    pub(crate) fn zone(&self) -> Result<&ServedZone> {
        offered(
            self.served.as_ref(),
            "only file operations are available here; run a node to use the other \
             operations",
        )
    }
}
