//! Locks: leases on a file, a directory or a free name.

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
    AcquireLock => Lease: "acquire_lock", Post "/api/v2/locks", "Locks/Acquire" [Zone];
    ExtendLock => Lease: "extend_lock", Post "/api/v2/locks/extend", "Locks/Extend" [Zone];
    ReleaseLock => CurrentRevision: "release_lock", Post "/api/v2/locks/release", "Locks/Release" [Zone];
    InspectLock => LockState: "inspect_lock", Get "/api/v2/locks/state", "Locks/Inspect" [Zone];
    ListLocks => LockPage: "list_locks", Get "/api/v2/locks", "Locks/List" [Below(path_prefix)];
    ForceUnlock => Forced: "force_unlock", Post "/api/v2/locks/force-unlock", "Locks/ForceUnlock" [Zone];
}

/// Who may hold a lock together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, JsonSchema)]
#[serde(tag = "mode", rename_all = "snake_case")]
pub enum LockMode {
    /// One.
    #[default]
    Exclusive,
    /// All who share it.
    Shared,
    /// So many: a semaphore. Everybody who uses it at a time has to say the same number.
    Counting {
        /// 1 to 1,000.
        permits: u32,
    },
}

impl LockMode {
    /// The mode of that name; `permits` are a counting lock's.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for another name, for permits of another mode, and for a counting lock
    /// without any.
    pub fn named(name: &str, permits: Option<u32>) -> Result<Self> {
        match (name, permits) {
            ("exclusive", None) => Ok(Self::Exclusive),
            ("shared", None) => Ok(Self::Shared),
            ("counting", Some(permits)) => Ok(Self::Counting { permits }),
            ("counting", None) => Err(Error::invalid("say how many permits the lock has")),
            ("exclusive" | "shared", Some(_)) => Err(Error::invalid(
                "only a counting lock has permits; leave them out, or ask for a counting one",
            )
            .with("mode", name)),
            _ => Err(Error::invalid("a lock is exclusive, shared or counting")
                .with("mode", name.escape_debug())),
        }
    }

    /// The name as people and doors write it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Exclusive => "exclusive",
            Self::Shared => "shared",
            Self::Counting { .. } => "counting",
        }
    }

    /// Of a counting lock, how many may hold it.
    #[must_use]
    pub const fn permits(self) -> Option<u32> {
        match self {
            Self::Counting { permits } => Some(permits),
            Self::Exclusive | Self::Shared => None,
        }
    }
}

/// How to ask for a lease.
#[derive(Clone, Copy, Debug)]
pub struct AcquireOptions {
    /// Who may hold the lock besides.
    pub mode: LockMode,
    /// How long the lease holds unless it is extended: 1 ms to 24 hours.
    pub ttl: Duration,
    /// How long to wait while others hold the lock: up to an hour, 0 for not at all.
    pub wait: Duration,
    /// When the grant is acknowledged. A `Relaxed` one that a power failure takes back is no
    /// danger: its fence holds nothing from then on, and its token is never given again.
    pub durability: Durability,
}

impl Default for AcquireOptions {
    /// Exclusive, for 30 seconds, without waiting, durable.
    fn default() -> Self {
        Self {
            mode: LockMode::Exclusive,
            ttl: Duration::from_secs(30),
            wait: Duration::ZERO,
            durability: Durability::Sync,
        }
    }
}

/// A lease that is held.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Lease {
    /// What it is on, by a name that renames do not change: `ino:42` or `name:deploy`.
    pub resource: String,
    /// Where that is now; none for a free name, and for a file that is gone.
    pub path: Option<String>,
    /// The commit that granted it: of one lock, later tokens are larger.
    pub token: u64,
    /// Who may hold the lock besides.
    #[serde(flatten)]
    pub mode: LockMode,
    /// Whose it is, as `kind:id`.
    pub holder: String,
    /// For whom the holder acts.
    pub on_behalf_of: Option<String>,
    /// In which run of an agent.
    pub session: Option<String>,
    /// When it was granted.
    #[serde_as(as = "Rfc3339")]
    pub acquired: Timestamp,
    /// When it ends unless it is extended.
    #[serde_as(as = "Rfc3339")]
    pub expires: Timestamp,
}

impl Lease {
    /// What a change carries that is to be committed only while this lease is held.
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
    /// The lease.
    pub token: u64,
    /// What it is on: `/a/path`, `ino:42` or `name:deploy`.
    pub resource: String,
}

impl fmt::Display for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.token, self.resource)
    }
}

impl FromStr for Fence {
    type Err = Error;

    /// Reads `TOKEN RESOURCE`.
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
                "a fence is the token of a lease and what it is on, like '4711 /docs/a.txt' or \
                 '4711 name:deploy'",
            )
        })
    }
}

/// Somebody who waits for a lease.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LockWaiter {
    /// Who, as `kind:id`.
    pub holder: String,
    /// For whom.
    pub on_behalf_of: Option<String>,
    /// In which run of an agent.
    pub session: Option<String>,
    /// What it asks for.
    #[serde(flatten)]
    pub mode: LockMode,
    /// Since when.
    #[serde_as(as = "Rfc3339")]
    pub since: Timestamp,
}

/// A lock that somebody holds or waits for.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LockState {
    /// What it is on: `ino:42` or `name:deploy`.
    pub resource: String,
    /// Where that is now; none for a free name.
    pub path: Option<String>,
    /// Those who hold it, in the order of their tokens.
    pub leases: Vec<Lease>,
    /// Those who wait, first come first.
    pub waiters: Vec<LockWaiter>,
}

/// A page of locks.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct LockPage {
    /// By resource.
    pub locks: Vec<LockState>,
    /// Where the next page begins; none after the last.
    pub next: Option<String>,
}

/// What a forced unlock did.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Forced {
    /// Under which it is in the log.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The leases that ended.
    pub leases: Vec<Lease>,
}

/// Ask for a lease.
///
/// Who waits is served in the order of asking; a request that is broken off leaves the queue. A
/// change that carries the header `x-nexus-fence: TOKEN RESOURCE`, percent-encoded, up to 8 times,
/// is refused with `conflict` unless those leases are held when it is committed.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AcquireLock {
    /// A file or directory, `/a/path` or `ino:42`, or a free name, `name:deploy`.
    pub resource: String,
    /// `exclusive` (default), `shared` or `counting`.
    pub mode: Option<String>,
    /// Of a counting lock, 1 to 1,000; everybody who uses it at a time says the same number.
    pub permits: Option<u32>,
    /// How long the lease holds unless it is extended: 1 to 86,400,000.
    pub ttl_ms: u64,
    /// How long to wait while others hold the lock: up to 3,600,000.
    #[serde(default)]
    pub wait_ms: u64,
    /// When the grant is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

impl AcquireLock {
    /// Asks for a lease on `resource`.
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

    /// How it asks.
    ///
    /// # Errors
    ///
    /// As [`LockMode::named`].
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

/// Let a lease hold for longer.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExtendLock {
    /// What it is on.
    pub resource: String,
    /// The lease.
    pub token: u64,
    /// From now on: 1 to 86,400,000. A lease is never shortened.
    pub ttl_ms: u64,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Give a lease up.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReleaseLock {
    /// What it is on.
    pub resource: String,
    /// The lease.
    pub token: u64,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Who holds a lock and who waits for it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct InspectLock {
    /// What it is on.
    pub resource: String,
}

/// The locks that somebody holds or waits for.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListLocks {
    /// Those on this path and below it.
    pub path_prefix: Option<String>,
    /// Those that somebody, as `kind:id`, holds or waits for.
    pub holder: Option<String>,
    /// Most locks; 1,000 unless given.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// End leases whoever holds them.
///
/// Those of others take admin rights. It is on record in the log.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ForceUnlock {
    /// What they are on.
    pub resource: String,
    /// One lease; all unless given.
    pub token: Option<u64>,
}
