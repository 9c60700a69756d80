//! Zones.

use nexus_api::{DescribeZone, ListZones};

use super::Table;
use super::keys::told;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask| async move {
        let (root, zones) = call.zone()?.zones()?;
        zones.create(root, call.context, ask).await.map(told)
    });
    table.serve(
        |call, _: ListZones| async move { call.zone()?.zones()?.1.list(&call.context).await },
    );
    table.serve(|call, ask: DescribeZone| async move {
        let (root, zones) = call.zone()?.zones()?;
        zones.describe(&root, &call.context, &ask.name).await
    });
    table.serve(|call, ask| async move {
        call.zone()?
            .zones()?
            .1
            .update(call.context.clone(), ask)
            .await
    });
    table.serve(|call, ask| async move {
        call.zone()?
            .zones()?
            .1
            .destroy(call.context.clone(), ask)
            .await
    });
}
