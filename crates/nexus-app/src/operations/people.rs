//! Handlers for the operations on users and agents, and for the audit trail of denied requests.

use nexus_api::{DeleteUser, Heartbeat, ListAgents, ListRefusals, ListUsers, RemoveAgent};
use nexus_kernel::Result;
use nexus_services::identity::People;

use super::keys::told;
use super::{Call, Table};
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask| async move { people(&call)?.create_user(call.context(), ask).await });
    table.serve(|call, _: ListUsers| async move { people(&call)?.users(call.context()).await });
    table.serve(|call, ask| async move { people(&call)?.update_user(call.context(), ask).await });
    table.serve(|call, ask: DeleteUser| async move {
        people(&call)?.delete_user(call.context(), &ask.name).await
    });
    table.serve(|call, ask| async move { people(&call)?.set_password(call.context(), ask).await });
    table.serve(|call, ask| async move { people(&call)?.sign_in(ask).await.map(told) });

    table
        .serve(|call, ask| async move { people(&call)?.register_agent(call.context(), ask).await });
    table.serve(|call, _: ListAgents| async move {
        Ok(people(&call)?.agents(&call.context().principal))
    });
    table.serve(|call, ask| async move { people(&call)?.suspend_agent(call.context(), ask).await });
    table.serve(|call, ask: RemoveAgent| async move {
        people(&call)?.remove_agent(call.context(), &ask.name).await
    });
    table.serve(|call, ask: Heartbeat| async move {
        people(&call)?.heartbeat(&call.context().principal, ask.busy)
    });

    table.serve(|call, mut ask: ListRefusals| async move {
        ask.limit = Some(page_limit(ask.limit)?);
        call.services()?.audit()?.list(call.context(), ask).await
    });
}

fn people(call: &Call) -> Result<&People> {
    call.services()?.people()
}
