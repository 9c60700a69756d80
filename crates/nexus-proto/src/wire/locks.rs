//! Protobuf conversions for leases and file locks.

use nexus_api::{AcquireLock, FileLock, FileLockKind, LockMode, ask, convert};
use nexus_kernel::{Error, Result};

use super::{Field, Wire, messages, requests, unknown};
use crate::v1::{self, LockKind};

messages! {
    Lease = Lease {
        resource, path, token, mode, holder, on_behalf_of, session,
        acquired = acquired_ns, expires = expires_ns,
    }
    LockWaiter = LockWaiter { holder, on_behalf_of, session, mode, since = since_ns, }
    LockState = LockState { resource, path, leases, waiters, }
    LockPage = ListLocksResponse { locks, next, }
    Forced = ForceUnlockResponse { revision, leases, }
}

requests! {
    ExtendLock = ExtendLockRequest { resource, token, ttl_ms, durability, }
    ReleaseLock = ReleaseLockRequest { resource, token, durability, }
    InspectLock = InspectLockRequest { resource, }
    ListLocks = ListLocksRequest { path_prefix, holder, limit, cursor, }
    ForceUnlock = ForceUnlockRequest { resource, token, }
}

fn named(mode: Option<v1::LockMode>) -> Result<(&'static str, Option<u32>)> {
    let v1::LockMode { kind, permits } = mode.unwrap_or_default();
    let name = match LockKind::try_from(kind) {
        Ok(LockKind::Unspecified | LockKind::Exclusive) => "exclusive",
        Ok(LockKind::Shared) => "shared",
        Ok(LockKind::Counting) => "counting",
        Err(_) => return Err(unknown(kind)),
    };
    Ok((name, permits))
}

impl Field<Option<v1::LockMode>> for LockMode {
    fn give(self) -> Option<v1::LockMode> {
        let kind = match self {
            Self::Exclusive => LockKind::Exclusive,
            Self::Shared => LockKind::Shared,
            Self::Counting { .. } => LockKind::Counting,
        };
        Some(v1::LockMode {
            kind: kind.into(),
            permits: self.permits(),
        })
    }

    fn take(mode: Option<v1::LockMode>) -> Result<Self> {
        let (name, permits) = named(mode)?;
        Self::named(name, permits)
    }
}

impl Wire for AcquireLock {
    type Message = v1::AcquireLockRequest;

    fn into_message(self) -> Self::Message {
        let kind = match self.mode.as_deref() {
            None => LockKind::Unspecified,
            Some("shared") => LockKind::Shared,
            Some("counting") => LockKind::Counting,
            Some(_) => LockKind::Exclusive,
        };
        v1::AcquireLockRequest {
            resource: self.resource,
            mode: Some(v1::LockMode {
                kind: kind.into(),
                permits: self.permits,
            }),
            ttl_ms: self.ttl_ms,
            wait_ms: self.wait_ms,
            durability: self.durability.give(),
        }
    }

    fn from_message(message: Self::Message) -> Result<Self> {
        let (mode, permits) = named(message.mode)?;
        Ok(ask!(Self {
            resource: message.resource,
            mode: Some(mode.to_owned()),
            permits,
            ttl_ms: message.ttl_ms,
            wait_ms: message.wait_ms,
            durability: Field::take(message.durability)?,
        }))
    }
}

impl Wire for FileLock {
    type Message = v1::FileLock;

    fn into_message(self) -> Self::Message {
        let kind = match self.kind {
            FileLockKind::Flock => v1::FileLockKind::Flock,
            FileLockKind::Fcntl => v1::FileLockKind::Fcntl,
        };
        convert!(v1::FileLock {
            kind: kind.into(),
            start: self.range.start,
            end: self.range.end,
            ..self.{owner, exclusive, process}
        })
    }

    fn from_message(lock: Self::Message) -> Result<Self> {
        let kind = match lock.kind() {
            v1::FileLockKind::Flock => FileLockKind::Flock,
            v1::FileLockKind::Fcntl => FileLockKind::Fcntl,
            v1::FileLockKind::Unspecified => {
                return Err(Error::invalid(
                    "the kind of file lock is missing; specify flock or fcntl",
                ));
            }
        };
        Ok(convert!(Self { kind, range: lock.start..lock.end, ..lock.{owner, exclusive, process} }))
    }
}
