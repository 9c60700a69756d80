//! Handlers for the operations that create, list, describe, update and destroy zones.

use nexus_api::{DescribeZone, ListZones};

use super::Table;

pub(super) fn serve(table: &mut Table) {
    table.serve(
        |call, request| async move { call.zone()?.create_zone(call.context(), request).await },
    );
    table.serve(
        |call, _: ListZones| async move { call.zone()?.zones()?.1.list(call.context()).await },
    );
    table.serve(|call, request: DescribeZone| async move {
        call.zone()?
            .describe_zone(call.context(), &request.name)
            .await
    });
    table.serve(|call, request| async move {
        let (_, zones) = call.zone()?.zones()?;
        zones.update(call.context().clone(), request).await
    });
    table.serve(
        |call, request| async move { call.zone()?.destroy_zone(call.context(), request).await },
    );
}
