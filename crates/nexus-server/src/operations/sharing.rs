//! Sharing and relations.

use nexus_api::{CurrentRevision, GetRelationSchema, ListGroups, LookUpRelations, ReadRelations};
use nexus_kernel::{Error, Result};
use nexus_services::sharing::Shares;

use super::{Call, Table};
use crate::paging::page_limit;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask| async move { shares(&call)?.share(&call.context, ask).await });
    table.serve(|call, ask| async move { shares(&call)?.unshare(&call.context, ask).await });
    table.serve(|call, ask| async move { shares(&call)?.restrict(&call.context, ask).await });
    table.serve(|call, ask| async move { shares(&call)?.who(&call.context, ask).await });
    table.serve(|call, ask| async move { shares(&call)?.why(&call.context, ask).await });
    table.serve(|call, ask| async move { shares(&call)?.change_group(&call.context, ask).await });
    table.serve(|call, _: ListGroups| async move { shares(&call)?.groups(&call.context).await });

    table.serve(
        |call, _: GetRelationSchema| async move { shares(&call)?.schema(&call.context).await },
    );
    table.serve(|call, ask| async move {
        shares(&call)?
            .set_schema(&call.context, ask)
            .await
            .map(CurrentRevision::from)
    });
    table.serve(|call, ask| async move {
        shares(&call)?
            .write(&call.context, ask)
            .await
            .map(CurrentRevision::from)
    });
    table.serve(|call, ask| async move { shares(&call)?.check(&call.context, ask).await });
    table.serve(|call, mut ask: ReadRelations| async move {
        ask.limit = Some(page_limit(ask.limit)?);
        shares(&call)?.read(&call.context, ask).await
    });
    table.serve(|call, mut ask: LookUpRelations| async move {
        ask.limit = Some(page_limit(ask.limit)?);
        shares(&call)?.look_up(&call.context, ask).await
    });
}

fn shares(call: &Call) -> Result<&Shares> {
    let shares = call.shared.services.shares.as_deref();
    shares
        .ok_or_else(|| Error::unsupported("this server goes by keys alone; nothing can be shared"))
}
