//! Requests for advisory locks. A lock is held through a lease that expires, and applies to a file,
//! a directory or an arbitrary name.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use nexus_kernel::{Durability, Error, Result, Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::history::CurrentRevision;
use crate::json::{Acknowledged, Number, Rfc3339};
use crate::operation::operations;

operations! { "locks":
    AcquireLock => Lease: "acquire_lock", Post "/api/v2/locks", "Locks/Acquire" [Zone; Crosses, lock(resource)];
    ExtendLock => Lease: "extend_lock", Post "/api/v2/locks/extend", "Locks/Extend" [Zone; Crosses, lock(resource)];
    ReleaseLock => CurrentRevision: "release_lock", Post "/api/v2/locks/release", "Locks/Release"
        [Zone; Crosses, lock(resource)];
    InspectLock => LockState: "inspect_lock", Get "/api/v2/locks/state", "Locks/Inspect"
        [Zone; Crosses, lock(resource)];
    ListLocks => LockPage: "list_locks", Get "/api/v2/locks", "Locks/List" [Below(path_prefix); FansOut, names(holder)];
    ForceUnlock => Forced: "force_unlock", Post "/api/v2/locks/force-unlock", "Locks/ForceUnlock"
        [Zone; Crosses, lock(resource)];
}

/// How many holders a lock may have at the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, JsonSchema)]
#[serde(tag = "mode", rename_all = "snake_case")]
pub enum LockMode {
    /// The lock has a single holder.
    #[default]
    Exclusive,
    /// The lock has any number of holders, all in shared mode.
    Shared,
    /// The lock is a semaphore with a fixed number of permits. All concurrent users must specify
    /// the same number.
    Counting {
        /// The number of permits, from 1 to 1,000.
        permits: u32,
    },
}

impl LockMode {
    /// Parses the name of a mode. `permits` applies only to a counting lock.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the name is unknown, if a counting lock has no `permits`, or if
    /// another mode has them.
    pub fn named(name: &str, permits: Option<u32>) -> Result<Self> {
        match (name, permits) {
            ("exclusive", None) => Ok(Self::Exclusive),
            ("shared", None) => Ok(Self::Shared),
            ("counting", Some(permits)) => Ok(Self::Counting { permits }),
            ("counting", None) => Err(Error::invalid(
                "a counting lock needs a number of permits; specify how many",
            )),
            ("exclusive" | "shared", Some(_)) => Err(Error::invalid(
                "only a counting lock has permits; omit them, or request a counting lock",
            )
            .with("mode", name)),
            _ => Err(
                Error::invalid("invalid lock mode; expected exclusive, shared or counting")
                    .with("mode", name.escape_debug()),
            ),
        }
    }

    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Exclusive => "exclusive",
            Self::Shared => "shared",
            Self::Counting { .. } => "counting",
        }
    }

    /// Returns the number of permits of a counting lock.
    #[must_use]
    pub const fn permits(self) -> Option<u32> {
        match self {
            Self::Counting { permits } => Some(permits),
            Self::Exclusive | Self::Shared => None,
        }
    }
}

/// Options for acquiring a lease.
#[derive(Clone, Copy, Debug)]
pub struct AcquireOptions {
    /// The lock mode, which determines who else may hold the lock at the same time.
    pub mode: LockMode,
    /// How long the lease lasts unless it is extended, from 1 ms to 24 hours.
    pub ttl: Duration,
    /// How long to wait while others hold the lock, at most one hour. Zero means not to wait.
    pub wait: Duration,
    /// When the grant is acknowledged. Losing a `Relaxed` grant in a power failure is safe: changes
    /// fenced by that lease are rejected from then on, and its token is never reused.
    pub durability: Durability,
}

impl Default for AcquireOptions {
    /// Returns options for a durable, exclusive lease of 30 seconds, without waiting.
    fn default() -> Self {
        Self {
            mode: LockMode::Exclusive,
            ttl: Duration::from_secs(30),
            wait: Duration::ZERO,
            durability: Durability::Sync,
        }
    }
}

/// A lease that is currently held on a lock.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Lease {
    /// The locked resource, in a form that renames do not affect: `ino:42` or `name:deploy`.
    pub resource: String,
    /// The current path of the resource. Absent for a `name:` lock and for a deleted file.
    pub path: Option<String>,
    /// The fencing token, which is based on the revision of the commit that granted the lease. Later
    /// leases on the same lock have larger tokens.
    pub token: u64,
    /// The lock mode, which determines who else may hold the lock at the same time.
    #[serde(flatten)]
    pub mode: LockMode,
    /// The holder, as `kind:id`.
    pub holder: String,
    /// The principal on whose behalf the holder acts.
    pub on_behalf_of: Option<String>,
    /// The session in which the lease was acquired.
    pub session: Option<String>,
    /// When the lease was granted.
    #[serde_as(as = "Rfc3339")]
    pub acquired: Timestamp,
    /// When the lease expires unless it is extended.
    #[serde_as(as = "Rfc3339")]
    pub expires: Timestamp,
}

impl Lease {
    /// Returns the fence to send with a change that must be committed only while this lease is
    /// held.
    #[must_use]
    pub fn fence(&self) -> Fence {
        Fence {
            token: self.token,
            resource: self.resource.clone(),
        }
    }
}

/// A lease that must still be held when a change is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The token of the lease.
    pub token: u64,
    /// The locked resource: `/a/path`, `ino:42` or `name:deploy`.
    pub resource: String,
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.token, self.resource)
    }
}

impl FromStr for Fence {
    type Err = Error;

    /// Parses `TOKEN RESOURCE`.
    fn from_str(text: &str) -> Result<Self> {
        let parts = text.split_once(' ').filter(|(_, rest)| !rest.is_empty());
        let fence = parts.and_then(|(token, resource)| {
            Some(Self {
                token: token.parse().ok()?,
                resource: resource.to_owned(),
            })
        });
        fence.ok_or_else(|| {
            Error::invalid(
                "invalid fence; expected a lease token and a resource, such as '4711 \
                 /docs/a.txt' or '4711 name:deploy'",
            )
        })
    }
}

/// A caller that is waiting for a lease.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LockWaiter {
    /// The waiting principal, as `kind:id`.
    pub holder: String,
    /// The principal on whose behalf the waiter acts.
    pub on_behalf_of: Option<String>,
    /// The waiter's session.
    pub session: Option<String>,
    /// The requested lock mode.
    #[serde(flatten)]
    pub mode: LockMode,
    /// When the wait began.
    #[serde_as(as = "Rfc3339")]
    pub since: Timestamp,
}

/// The holders and waiters of a lock.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LockState {
    /// The locked resource, in a form that renames do not affect: `ino:42` or `name:deploy`.
    pub resource: String,
    /// The current path of the resource. Absent for a `name:` lock.
    pub path: Option<String>,
    /// The leases that are held, ordered by token.
    pub leases: Vec<Lease>,
    /// The waiters, in order of arrival.
    pub waiters: Vec<LockWaiter>,
}

/// A page of locks.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LockPage {
    /// The locks, ordered by resource. Those of a mounted zone follow on pages of their own.
    pub locks: Vec<LockState>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// The result of a forced unlock.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Forced {
    /// The revision at which the operation log records the unlock.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The leases that were ended.
    pub leases: Vec<Lease>,
}

/// Acquire a lease on a lock.
///
/// Waiters are served in order of arrival, and a cancelled request leaves the queue. To fence a
/// change, send it with the header `x-nexus-fence: TOKEN RESOURCE`, percent-encoded, for up to 8
/// leases. The change fails with `conflict` unless all those leases are held when it is committed.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AcquireLock {
    /// The resource to lock: a file or directory (`/a/path` or `ino:42`), or an arbitrary name
    /// (`name:deploy`).
    pub resource: String,
    /// The lock mode: `exclusive` (the default), `shared` or `counting`.
    pub mode: Option<String>,
    /// The number of permits of a counting lock, from 1 to 1,000. All concurrent users must specify
    /// the same number.
    pub permits: Option<u32>,
    /// How long the lease lasts unless it is extended, from 1 to 86,400,000 milliseconds.
    pub ttl_ms: u64,
    /// How long to wait while others hold the lock, at most 3,600,000 milliseconds.
    #[serde(default)]
    pub wait_ms: u64,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

impl AcquireLock {
    /// Creates a request for a lease on `resource`.
    #[must_use]
    pub fn new(resource: &str, options: AcquireOptions) -> Self {
        Self {
            resource: resource.to_owned(),
            mode: Some(options.mode.as_str().to_owned()),
            permits: options.mode.permits(),
            ttl_ms: millis(options.ttl),
            wait_ms: millis(options.wait),
            durability: options.durability,
        }
    }

    /// Returns the options of this request.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`LockMode::named`].
    pub fn options(&self) -> Result<AcquireOptions> {
        Ok(AcquireOptions {
            mode: LockMode::named(self.mode.as_deref().unwrap_or("exclusive"), self.permits)?,
            ttl: Duration::from_millis(self.ttl_ms),
            wait: Duration::from_millis(self.wait_ms),
            durability: self.durability,
        })
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Extend a lease.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExtendLock {
    /// The locked resource: `/a/path`, `ino:42` or `name:deploy`.
    pub resource: String,
    /// The token of the lease.
    pub token: u64,
    /// How long the lease lasts from now, from 1 to 86,400,000 milliseconds. A lease is never
    /// shortened.
    pub ttl_ms: u64,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Release a lease.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReleaseLock {
    /// The locked resource: `/a/path`, `ino:42` or `name:deploy`.
    pub resource: String,
    /// The token of the lease.
    pub token: u64,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Show the holders and waiters of a lock.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct InspectLock {
    /// The locked resource: `/a/path`, `ino:42` or `name:deploy`.
    pub resource: String,
}

/// List the locks that have holders or waiters.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListLocks {
    /// Only list locks at or below this path.
    pub path_prefix: Option<String>,
    /// Only list locks that this principal, given as `kind:id`, holds or waits for.
    pub holder: Option<String>,
    /// The maximum number of locks to return. Defaults to 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// End the leases on a lock, regardless of who holds them.
///
/// Ending another principal's lease requires admin rights. The unlock is recorded in the operation
/// log.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ForceUnlock {
    /// The locked resource: `/a/path`, `ino:42` or `name:deploy`.
    pub resource: String,
    /// The token of the lease to end. By default, all leases are ended.
    pub token: Option<u64>,
}
