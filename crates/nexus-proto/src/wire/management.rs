//! Protobuf conversions for snapshots, retention, workspaces, cursors, API keys, uploads and zone
//! maintenance.

use std::time::Duration;

use nexus_api::{
    FeedPosition, MergeStrategy, PoliciesLeft, PrincipalKind, RetentionLimits, RetentionPolicy,
    Rights, UpdateKey, UpdateSnapshot, ask,
};
use nexus_kernel::{Error, Result, Revision, Timestamp};

use super::{Field, Wire, enumerations, messages, nested, requests};
use crate::v1;
use crate::v1::update_key_request::End;

enumerations! {
    MergeStrategy = MergeStrategy { Report, Markers, Ours, Theirs } or Report;
    PrincipalKind = PrincipalKind { User, Agent, System } or User;
    Rights = Rights { ReadOnly, ReadWrite, Admin };
}

messages! {
    Snapshot = Snapshot {
        name, number, directory, path, revision, description, tags, actor, time = time_ns, pinned,
        expires = expires_ns,
    }
    SnapshotPage = ListSnapshotsResponse { snapshots, next, }
    UnfinishedUpload = UnfinishedUpload {
        id, path, owner, key_id, size, received, expires = expires_ns,
    }
    UploadPage = ListUploadsResponse { uploads, next, }
    Thinning = Thinning { within_ms, last, hourly, daily, weekly, monthly, yearly, }
    CompactReport = RunRetentionResponse {
        rows, versions, snapshots, oldest_readable, dry_run,
    }
    Workspace = Workspace {
        path, ino, name, description, tags, metadata, session, created_by, created = created_ns,
        expires = expires_ns,
    }
    WorkspacePage = ListWorkspacesResponse { workspaces, next, }
    Fork = ForkInfo {
        path, ino, origin, origin_path, base, revision, created_by, created = created_ns,
    }
    ForkPage = ListForksResponse { forks, next, }
    ForkUpdate = ForkUpdate { fork, base, revision, conflicts, left_out, }
    MergeChange = MergeChange { kind, path, old_path, }
    MergeConflict = MergeConflict { kind, path, resolved, }
    MergeReport = MergeResponse {
        fork, into, base, merged, revision, applied, changes, conflicts, backups, copied_links,
        other_route, new_readers,
    }
    Cursor = Cursor { name, owner, position, created = created_ns, moved = moved_ns, }
    CursorPage = CursorPage { cursors, next, }
    Identity = WhoamiResponse {
        kind, id, key_id, zone, rights, prefix, other_prefixes, now = now_ns,
    }
    Key = Key {
        key_id, name, kind, id, zone, rights, prefix, created = created_ns, expires = expires_ns,
        revoked = revoked_ns, rate, delegated_by, other_prefixes,
    }
    NewKey = CreateKeyResponse { key, secret, }
    Rate = Rate { per_second, burst, }
    KeyPage = ListKeysResponse { keys, next, }
    EraseReport = EraseResponse {
        files, versions, bytes, paths, workflow_runs, copies, out_of_reach, unfinished, dry_run,
        tasks,
    }
    GcReport = GcResponse { rows, versions, blobs, bytes, dry_run, }
    VerifyProgress = VerifyProgress {
        checked_files, checked_blobs, checked_bytes, checked_metadata_bytes, problem, done,
    }
}

requests! {
    CreateSnapshot = CreateSnapshotRequest {
        path, name, description, tags, pinned, expires = expires_ns, cross_mounts,
    }
    GetSnapshot = GetSnapshotRequest { name, path, }
    ListSnapshots = ListSnapshotsRequest { path, tag, limit, cursor, }
    DeleteSnapshot = DeleteSnapshotRequest { name, path, }
    ListUploads = ListUploadsRequest { all, limit, cursor, }
    CancelUpload = CancelUploadRequest { id, }
    SetRetention = SetRetentionRequest { pattern, max_age_ms, max_versions, keep, }
    ListRetention = ListRetentionRequest { }
    RemoveRetention = RemoveRetentionRequest { pattern, }
    RunRetention = RunRetentionRequest { dry_run, }
    RegisterWorkspace = RegisterWorkspaceRequest {
        path, name, description, tags, metadata, session, ttl_ms,
    }
    UnregisterWorkspace = WorkspaceRequest { path, }
    GetWorkspace = WorkspaceRequest { path, }
    ListWorkspaces = ListWorkspacesRequest { limit, cursor, }
    MakeFork = ForkRequest { from, to, at, parents, durability, }
    UpdateFork = UpdateForkRequest { fork, strategy, discard, dry_run, durability, }
    ListForks = ListForksRequest { of, limit, cursor, }
    Merge = MergeRequest {
        fork, into, strategy, resolutions, reviewed, only, dry_run, durability,
    }
    CreateCursor = CreateCursorRequest { name, position, }
    ListCursors = ListCursorsRequest { owner, all, limit, cursor, }
    GetCursor = GetCursorRequest { name, }
    DeleteCursor = DeleteCursorRequest { name, }
    AcknowledgeCursor = AcknowledgeRequest { name, position, durability, }
    Whoami = WhoamiRequest { }
    CreateKey = CreateKeyRequest {
        name, kind, id, zone, rights, prefix, other_prefixes, expires = expires_ns, propose,
    }
    ListKeys = ListKeysRequest { limit, cursor, }
    GetKey = GetKeyRequest { key_id, }
    LimitKey = LimitKeyRequest { key_id, rate, }
    RevokeKey = RevokeKeyRequest { key_id, }
    ErasePath = EraseRequest { path, dry_run, confirm, cross_mounts, }
    CollectGarbage = GcRequest { dry_run, }
    Verify = VerifyRequest { }
}

impl Wire for UpdateSnapshot {
    type Message = v1::UpdateSnapshotRequest;

    fn into_message(self) -> Self::Message {
        v1::UpdateSnapshotRequest {
            name: self.name,
            description: self.description,
            tags: self.tags.map(|tags| v1::SnapshotTags { tags }),
            pinned: self.pinned,
            path: self.path,
            expires_ns: self.expires.map(|time| time.map_or(0, |time| time.0)),
        }
    }

    fn from_message(message: Self::Message) -> Result<Self> {
        let expires = message.expires_ns;
        Ok(ask!(Self {
            name: message.name,
            description: message.description,
            tags: message.tags.map(|all| all.tags),
            pinned: message.pinned,
            path: message.path,
            expires: expires.map(|time| Some(Timestamp(time)).filter(|time| time.0 != 0)),
        }))
    }
}

impl Wire for RetentionPolicy {
    type Message = v1::RetentionPolicy;

    fn into_message(self) -> Self::Message {
        let millis = |age: Duration| u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        v1::RetentionPolicy {
            pattern: self.pattern,
            max_age_ms: self.limits.max_age.map(millis),
            max_versions: self.limits.max_versions,
            keep: self.keep.give(),
            actor: self.actor,
            time_ns: self.time.0,
        }
    }

    fn from_message(message: Self::Message) -> Result<Self> {
        Ok(Self {
            pattern: message.pattern,
            limits: RetentionLimits {
                max_age: message.max_age_ms.map(Duration::from_millis),
                max_versions: message.max_versions,
            },
            keep: Field::take(message.keep)?,
            actor: message.actor,
            time: Timestamp(message.time_ns),
        })
    }
}

nested!(RetentionPolicy);

impl Wire for PoliciesLeft {
    type Message = v1::RemoveRetentionResponse;

    fn into_message(self) -> Self::Message {
        v1::RemoveRetentionResponse {}
    }

    /// Returns an empty list, because the message does not include the remaining policies.
    fn from_message(_: Self::Message) -> Result<Self> {
        Ok(Self::default())
    }
}

impl Field<v1::FeedPosition> for FeedPosition {
    fn give(self) -> v1::FeedPosition {
        v1::FeedPosition {
            revision: self.revision.0,
            sequence: self.sequence,
        }
    }

    fn take(position: v1::FeedPosition) -> Result<Self> {
        Ok(Self {
            revision: Revision(position.revision),
            sequence: position.sequence,
        })
    }
}

impl Field<Option<v1::FeedPosition>> for FeedPosition {
    fn give(self) -> Option<v1::FeedPosition> {
        Some(self.give())
    }

    fn take(position: Option<v1::FeedPosition>) -> Result<Self> {
        let missing = || Error::invalid("the request needs a position in the change feed");
        Field::take(position.ok_or_else(missing)?)
    }
}

impl Wire for nexus_api::RewindCursor {
    type Message = v1::RewindCursorRequest;

    fn into_message(self) -> Self::Message {
        v1::RewindCursorRequest {
            name: self.name,
            position: self.position.give(),
        }
    }

    fn from_message(message: Self::Message) -> Result<Self> {
        Ok(ask!(Self {
            name: message.name,
            position: Field::take(message.position)?,
            durability: Default::default(),
        }))
    }
}

/// The response of an operation that returns nothing.
impl Wire for () {
    type Message = ();

    fn into_message(self) -> Self::Message {}

    fn from_message((): Self::Message) -> Result<Self> {
        Ok(())
    }
}

impl Wire for UpdateKey {
    type Message = v1::UpdateKeyRequest;

    fn into_message(self) -> Self::Message {
        let end = |end: Option<Timestamp>| {
            end.map_or(End::NeverExpires(true), |time| End::ExpiresNs(time.0))
        };
        v1::UpdateKeyRequest {
            key_id: self.key_id,
            name: self.name,
            rights: self.rights.map_or(0, Rights::give),
            end: self.expires.map(end),
        }
    }

    fn from_message(message: Self::Message) -> Result<Self> {
        let rights = Some(message.rights).filter(|rights| *rights != 0);
        Ok(ask!(Self {
            key_id: message.key_id,
            name: message.name,
            rights: Field::take(rights)?,
            expires: message.end.and_then(|end| match end {
                End::ExpiresNs(time) => Some(Some(Timestamp(time))),
                End::NeverExpires(true) => Some(None),
                End::NeverExpires(false) => None,
            }),
        }))
    }
}
