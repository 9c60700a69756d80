//! Handlers for the operations on users and agents, and for the audit trail of denied requests.

use nexus_api::{DeleteUser, Heartbeat, ListAgents, ListRefusals, ListUsers, RemoveAgent};
use nexus_kernel::Result;
use nexus_services::identity::People;

use super::keys::to_new_key;
use super::{Call, Table};
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request| async move {
        people(&call)?.create_user(call.context(), request).await
    });
    table.serve(|call, _: ListUsers| async move { people(&call)?.users(call.context()).await });
    table.serve(|call, request| async move {
        people(&call)?.update_user(call.context(), request).await
    });
    table.serve(|call, request: DeleteUser| async move {
        people(&call)?
            .delete_user(call.context(), &request.name)
            .await
    });
    table.serve(|call, request| async move {
        people(&call)?.set_password(call.context(), request).await
    });
    table.serve(
        |call, request| async move { people(&call)?.sign_in(request).await.map(to_new_key) },
    );

    table.serve(|call, request| async move {
        people(&call)?.register_agent(call.context(), request).await
    });
    table.serve(|call, _: ListAgents| async move {
        Ok(people(&call)?.agents(&call.context().principal))
    });
    table.serve(|call, request| async move {
        people(&call)?.suspend_agent(call.context(), request).await
    });
    table.serve(|call, request: RemoveAgent| async move {
        people(&call)?
            .remove_agent(call.context(), &request.name)
            .await
    });
    table.serve(|call, request: Heartbeat| async move {
        people(&call)?.heartbeat(&call.context().principal, request.busy)
    });

    table.serve(|call, mut request: ListRefusals| async move {
        request.limit = Some(page_limit(request.limit)?);
        call.services()?
            .audit()?
            .list(call.context(), request)
            .await
    });
}

fn people(call: &Call) -> Result<&People> {
    call.services()?.people()
}
