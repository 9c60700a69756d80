//! Handlers for the operations that create, list, describe, update and destroy zones.

use nexus_api::{DescribeZone, ListZones};

use super::Table;
use super::keys::to_new_key;

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request| async move {
        let (root, zones) = call.zone()?.zones()?;
        let created = zones.create(root, call.context().clone(), request);
        created.await.map(to_new_key)
    });
    table.serve(
        |call, _: ListZones| async move { call.zone()?.zones()?.1.list(call.context()).await },
    );
    table.serve(|call, request: DescribeZone| async move {
        let (root, zones) = call.zone()?.zones()?;
        zones.describe(&root, call.context(), &request.name).await
    });
    table.serve(|call, request| async move {
        let (_, zones) = call.zone()?.zones()?;
        zones.update(call.context().clone(), request).await
    });
    table.serve(|call, request| async move {
        let (_, zones) = call.zone()?.zones()?;
        zones.destroy(call.context().clone(), request).await
    });
}
