//! Handlers for the operations that create, list, describe, update and destroy zones.

use nexus_api::{DescribeZone, ListZones};

use super::Table;
use super::keys::told;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, ask| async move {
        let (root, zones) = call.zone()?.zones()?;
        let created = zones.create(root, call.context().clone(), ask);
        created.await.map(told)
    });
    table.serve(
        |call, _: ListZones| async move { call.zone()?.zones()?.1.list(call.context()).await },
    );
    table.serve(|call, ask: DescribeZone| async move {
        let (root, zones) = call.zone()?.zones()?;
        zones.describe(&root, call.context(), &ask.name).await
    });
    table.serve(|call, ask| async move {
        let (_, zones) = call.zone()?.zones()?;
        zones.update(call.context().clone(), ask).await
    });
    table.serve(|call, ask| async move {
        let (_, zones) = call.zone()?.zones()?;
        zones.destroy(call.context().clone(), ask).await
    });
}
