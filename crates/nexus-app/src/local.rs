//! The dispatcher that runs operations in this process.

use nexus_api::Retry;
use nexus_dispatch::{Answering, AnyRequest, Caller, Dispatcher};
use nexus_fs::{Session, Zone};
use nexus_kernel::{Error, Result};
use nexus_service_api::{Context, KeyService, PrincipalKind};

use crate::app::offered;
use crate::operations::TABLE;
use crate::{ServedZone, Services};

/// Runs requests by the operation table.
pub struct Local {
    files: Zone,
    served: Option<ServedZone>,
}

/// What the handler of an operation works with.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Call {
    /// The files as the caller sees them.
    pub(crate) files: Session,
    served: Option<ServedZone>,
}

impl Local {
    /// For a zone without keys or services. Operations that need those answer `Unsupported`.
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
        let Some(handler) = TABLE.handler(&request) else {
            let error = Error::unsupported("this server does not have that operation");
            let error = error.with("operation", request.row.name);
            return Box::pin(std::future::ready(Err(error)));
        };
        let mut files = session(&self.files, caller.context.clone());
        if let Some(name) = &caller.idempotency
            && request.policy.retry == Retry::WithKey
        {
            files = files.once(&name.key, &name.request);
        }
        let served = self.served.clone();
        handler(Call { files, served }, request)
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
            "only operations on files are offered here; run a node for the others",
        )
    }
}

/// The files as `context`'s principal sees them.
pub(crate) fn session(zone: &Zone, context: Context) -> Session {
    let who = &context.principal;
    // The command of a workflow's `run` step. Its key is delegated to the agent `workflow`, and the key's id follows.
    let is_command = who.kind == PrincipalKind::Agent && who.id.starts_with("workflow~");
    let files = zone.session(context);
    if is_command {
        files.distrusting_links()
    } else {
        files
    }
}
