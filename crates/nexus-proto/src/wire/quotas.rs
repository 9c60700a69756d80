//! Protobuf conversions for quotas and storage usage.

use super::{enumerations, messages, requests};

enumerations! {
    nexus_api::QuotaKind = QuotaKind { Files, Bytes, Storage };
}

messages! {
    QuotaUse = QuotaUse { path, kind, limit, used, imposed, }
    StorageUsage = StorageUsage { bytes, parts, largest, quotas, estimated, }
    StoragePart = StoragePart { name, bytes, advice, }
    StorageEntry = StorageEntry { path, bytes, history_bytes, }
}

requests! {
    ListQuotas = ListQuotasRequest { path, }
    ListInodeQuotas = ListInodeQuotasRequest { ino, }
    SetQuota = SetQuotaRequest { path, files, bytes, storage, }
    CheckSpace = CheckSpaceRequest { path, size, append, }
    MeasureStorage = MeasureStorageRequest { path, }
}
