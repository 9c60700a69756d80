//! Handlers for the operations that submit, review and decide proposals.

use nexus_api::GetOwnProposal;

use super::Table;
use super::federation::site;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request| async move {
        site(&call)?.list_proposals(call.context(), request).await
    });
    table.serve(|call, request| async move {
        site(&call)?.review_proposal(call.context(), request).await
    });
    table.serve(|call, request| async move {
        site(&call)?
            .accept_proposal(call.context().clone(), request)
            .await
    });
    table.serve(|call, request| async move {
        site(&call)?
            .reject_proposal(call.context().clone(), request)
            .await
    });
    table.serve(|call, request| async move {
        site(&call)?
            .return_proposal(call.context().clone(), request)
            .await
    });
    table.serve(|call, request| async move {
        site(&call)?.submit_proposal(call.context(), request).await
    });
    table.serve(|call, _: GetOwnProposal| async move {
        site(&call)?.own_proposal(call.context()).await
    });
}
