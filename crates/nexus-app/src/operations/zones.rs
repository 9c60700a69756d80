//! Handlers for the operations that create, list, describe, update and destroy zones.

use nexus_api::{
    DescribeZone, ListZones, Quota, QuotaKind, ROOT_ZONE, SetQuota, UpdateZone, ZoneInfo, ask,
};
use nexus_fs::{Ino, Session};
use nexus_kernel::{Error, Result};

use super::Table;

pub(super) fn serve(table: &mut Table) {
    table.serve(
        |call, request| async move { call.zone()?.create_zone(call.context(), request).await },
    );
    table.serve(
        |call, _: ListZones| async move { call.zone()?.zones()?.1.list(call.context()).await },
    );
    table.serve(|call, request: DescribeZone| async move {
        if request.name == ROOT_ZONE && call.zone()?.is_root() {
            return describe_root(&call.files).await;
        }
        call.zone()?
            .describe_zone(call.context(), &request.name)
            .await
    });
    table.serve(|call, request: UpdateZone| async move {
        if request.name == ROOT_ZONE && call.zone()?.is_root() {
            return update_root(&call.files, request).await;
        }
        let (_, zones) = call.zone()?.zones()?;
        zones.update(call.context().clone(), request).await
    });
    table.serve(
        |call, request| async move { call.zone()?.destroy_zone(call.context(), request).await },
    );
}

/// The root zone is not in the list of zones, so its quota is that of its directory `/`.
async fn update_root(files: &Session, request: UpdateZone) -> Result<ZoneInfo> {
    if request.description.is_some() || request.quota.requests_per_second.is_some() {
        return Err(Error::invalid(
            "the root zone has no description and no rate limit; limit the rate of its keys instead",
        ));
    }
    let quota = ask!(SetQuota {
        path: "/".to_owned(),
        files: request.quota.files,
        bytes: request.quota.bytes,
        storage: request.storage_quota,
    });
    files.set_quota(quota).await?;
    describe_root(files).await
}

async fn describe_root(zone: &Session) -> Result<ZoneInfo> {
    zone.check_administers().await?;
    let quotas = zone.quotas_of_inode(Ino::ROOT).await?;
    let [files, bytes, storage] = [QuotaKind::Files, QuotaKind::Bytes, QuotaKind::Storage]
        .map(|kind| quotas.iter().find(|quota| quota.kind == kind));
    Ok(ZoneInfo {
        name: ROOT_ZONE.to_owned(),
        description: String::new(),
        created: zone.getattr(Ino::ROOT).await?.created,
        quota: Quota {
            files: files.map(|it| it.limit),
            bytes: bytes.map(|it| it.limit),
            requests_per_second: None,
        },
        files: files.map(|it| it.used),
        bytes: bytes.map(|it| it.used),
        storage_quota: storage.map(|it| it.limit),
        storage: storage.map(|it| it.used),
    })
}
