//! Protobuf conversions for managing zones.

use super::{messages, requests};

messages! {
    Quota = Quota { files, bytes, requests_per_second, }
    ZoneInfo = ZoneInfo { name, description, created = created_ns, quota, files, bytes, storage_quota, storage, }
}

requests! {
    CreateZone = CreateZoneRequest { name, description, quota, at, storage_quota, }
    ListZones = ListZonesRequest { }
    DescribeZone = DescribeZoneRequest { name, }
    UpdateZone = UpdateZoneRequest { name, description, quota, storage_quota, }
    DestroyZone = DestroyZoneRequest { name, confirm, }
}
