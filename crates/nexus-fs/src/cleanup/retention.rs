//! Retention: the policies that decide how much history is kept for each path.
//!
//! A [`RetentionPolicy`] applies to the paths that match its pattern. The most specific policy
//! wins, and a path without a policy keeps all its history. Retention deletes only superseded
//! states of a file, either because they ended more than `max_age` ago or because their version is
//! not among the newest `max_versions`, or because no rule of its [`Thinning`] keeps them. It never
//! deletes the current state, or a state that a snapshot or fork needs.
//!
//! The *floor* is the oldest readable revision. Every policy allows the history before
//! it to be deleted, and only pinned states remain there. Names, directories and the operation log
//! are deleted only below the floor. Above the floor a policy leaves gaps, in which a file's states
//! are deleted while its directory and name remain. A marker row replaces the states of each gap,
//! so that a reader learns that they were collected and is never told that the file did not exist.
//!
//! The collector (`collector`) scans the history rows in key order, one bounded page at a time.
//! Each page is one metastore transaction that removes rows, writes markers and decrements the
//! reference counts of contents. etcd calls this compaction.
//!
//! Lineage is part of history too: a derivation is deleted with the version that it describes.

use std::borrow::Cow;
use std::time::Duration;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Guard, Kind, Op, Result, Timestamp};
use nexus_macros::compile_once;
use prost::Message;

use crate::history::log::ChangeKind;
use crate::keys;
use crate::path;
use crate::records;
use crate::session::Session;
use crate::shared::Shared;
use crate::steps::ATTEMPTS_MAX;
use crate::text::pattern::PathPattern;
use crate::tx::Tx;
use crate::types::{At, FileKind, Ino};

mod agents;
mod clock;
mod collector;
mod contents;
mod deleted_versions;
mod epochs;
mod forks;
mod inherited;
mod inodes;
mod lineage;
pub(crate) mod memory;
mod names;
mod pinning;
mod places;
mod plan;
mod rows;
mod step;
mod thinning;

pub(crate) use contents::Released;
pub(crate) use places::PathResolver;

pub(crate) use collector::{CollectionMode, run, run_once};
pub use nexus_api::{CompactReport, RetentionLimits, RetentionPolicy, Thinning};
pub(crate) use nexus_tree::floor::collected;

/// The maximum number of retention policies in a zone.
pub const RETENTION_POLICIES_MAX: usize = 1_000;
/// The smallest `max_age` that a policy can have.
pub const RETENTION_AGE_MIN: Duration = Duration::from_secs(1);
/// The largest `max_age` that a policy can have: a hundred years of 365 days.
pub const RETENTION_AGE_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// The pattern of the default policy, which applies where no other policy does.
pub const RETENTION_DEFAULT: &str = "/**";

/// A policy as it is stored.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PolicyRecord {
    #[prost(uint64, optional, tag = "1")]
    max_age_ms: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    max_versions: Option<u64>,
    #[prost(string, tag = "3")]
    actor: String,
    #[prost(sfixed64, tag = "4")]
    time: i64,
    /// Versions that do not know this field keep more history, never less.
    #[prost(message, optional, tag = "5")]
    keep: Option<thinning::ThinningRecord>,
    /// Set only in the row [`inherited::ROW`], which has no limits of its own.
    #[prost(message, optional, tag = "6")]
    inherited: Option<inherited::TreePolicies>,
}

#[compile_once]
impl Session {
    /// Sets how much history is kept for the paths that match a glob, replacing any policy for the
    /// same glob. The policy takes effect at the next collection. The path of a directory means
    /// everything below it, so the policy is stored and returned as `/path/**`.
    ///
    /// If several globs match a path, the most specific one applies. A glob without wildcards wins,
    /// then the glob with the most fixed leading directories, then the longest, then the first in
    /// byte order.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for a malformed or relative glob, an age below
    /// [`RETENTION_AGE_MIN`] or above [`RETENTION_AGE_MAX`], or zero versions. Returns
    /// `LimitExceeded` for more than [`RETENTION_POLICIES_MAX`] policies, and `PermissionDenied` if
    /// the caller is an agent or not an administrator.
    pub async fn set_retention(
        &self,
        pattern: &str,
        limits: RetentionLimits,
    ) -> Result<RetentionPolicy> {
        self.set_thinning_retention(pattern, limits, Thinning::default())
            .await
    }

    /// Like [`set_retention`](Self::set_retention), and also thins out the history that is within
    /// the limits.
    ///
    /// # Errors
    ///
    /// As [`set_retention`](Self::set_retention), and `InvalidArgument` for a rule that is out of
    /// range.
    pub async fn set_thinning_retention(
        &self,
        pattern: &str,
        limits: RetentionLimits,
        keep: Thinning,
    ) -> Result<RetentionPolicy> {
        self.caller.administer().await?;
        self.refuse_agent("set a retention policy")?;
        let pattern = &*self.with_all_below(pattern).await;
        check_pattern(pattern)?;
        check_limits(limits)?;
        thinning::check(keep)?;
        let known = self.zone.policies().await?;
        if known.len() >= RETENTION_POLICIES_MAX
            && known.iter().all(|policy| policy.pattern != pattern)
        {
            return Err(
                Error::limit("the zone has too many retention policies; remove some")
                    .with("policies_max", RETENTION_POLICIES_MAX),
            );
        }
        let policy = RetentionPolicy {
            pattern: pattern.to_owned(),
            limits,
            keep,
            actor: self.caller.actor(),
            time: self.zone.now(),
        };
        let record = records::encode(&PolicyRecord::from(&policy));
        let put = Op::Put(keys::retention(pattern), record);
        let set = ChangeKind::RetentionSet;
        self.commit_policy(set, pattern, put).await.map(|()| policy)
    }

    /// Returns the zone's retention policies, sorted by pattern. In a subzone, those from above
    /// follow, with `inherited:` before their patterns.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the caller is not an administrator.
    pub async fn retention(&self) -> Result<Vec<RetentionPolicy>> {
        self.caller.administer().await?;
        let mut policies = self.zone.policies().await?;
        if let Some(above) = self.zone.inherited_policies().await? {
            policies.retain(|policy| policy.pattern != inherited::ROW);
            for mut policy in above.into_policies() {
                policy.pattern.insert_str(0, "inherited:");
                policies.push(policy);
            }
        }
        Ok(policies)
    }

    /// Expands the path of a directory to the glob for everything below it. Returns any other
    /// pattern unchanged.
    async fn with_all_below<'a>(&self, pattern: &'a str) -> Cow<'a, str> {
        if pattern.contains(['*', '?', '\\']) {
            return pattern.into();
        }
        match self.lstat(pattern, At::Latest).await {
            Ok(stat) if stat.is_dir() => all_below(pattern).into(),
            _ => pattern.into(),
        }
    }

    /// Removes a retention policy. History that was already collected is not restored. If `pattern`
    /// is the path of a directory and has no policy of its own, this removes the policy for
    /// everything below the directory.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if no policy has exactly this pattern, and `PermissionDenied` if the
    /// caller is an agent or not an administrator.
    pub async fn remove_retention(&self, pattern: &str) -> Result<()> {
        self.caller.administer().await?;
        self.refuse_agent("remove a retention policy")?;
        if pattern == inherited::ROW && self.zone.inherited_policies().await?.is_some() {
            return self.remove_policy(RETENTION_DEFAULT).await;
        }
        let removed = self.remove_policy(pattern).await;
        match removed {
            Err(error) if error.kind() == Kind::NotFound => {
                let below = self.remove_policy(&all_below(pattern)).await;
                below.map_err(|_| error)
            }
            removed => removed,
        }
    }

    async fn remove_policy(&self, pattern: &str) -> Result<()> {
        check_pattern(pattern).map_err(|_| no_such_policy(pattern))?;
        let delete = Op::Delete(keys::retention(pattern));
        let remove = ChangeKind::RetentionRemove;
        self.commit_policy(remove, pattern, delete).await
    }

    /// Commits a policy change with a record in the operation log. The record is attached to the
    /// root directory, so a caller who may read only part of the tree does not learn the patterns
    /// for the rest. A running collection uses the new policies from its next step.
    async fn commit_policy(&self, kind: ChangeKind, pattern: &str, op: Op) -> Result<()> {
        for attempt in 0..ATTEMPTS_MAX {
            let mut tx = Tx::begin(&self.caller, attempt);
            let collecting = tx.collecting().await?;
            if let Op::Delete(key) = &op {
                if tx.view().get(key).await?.is_none() {
                    return Err(no_such_policy(pattern));
                }
                tx.add_guard(Guard::Present(key.clone()));
            }
            tx.guard_against_collection(collecting);
            tx.makes_room();
            tx.also(op.clone());
            let change = tx.note(kind, "/", Ino::ROOT.0, 0);
            change.file_kind = records::kind_code(FileKind::Directory);
            change.subject = Some(pattern.to_owned());
            if tx.commit(Durability::Sync).await?.is_some() {
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
        Err(Error::conflict(
            "the retention policies kept being changed by other writers; try again",
        )
        .with("attempts", ATTEMPTS_MAX))
    }
}

impl Shared {
    async fn policies(&self) -> Result<Vec<RetentionPolicy>> {
        let view = self.view(At::Latest).await?;
        // Read more than the limit, because concurrent callers can exceed it.
        let page = view
            .scan(keys::all_retention(), 2 * RETENTION_POLICIES_MAX)
            .await?;
        let rows = page.entries.into_iter();
        rows.map(|row| decode_retention_policy(&row.key, row.value.bytes))
            .collect()
    }
}

/// Decodes the row of a retention policy.
///
/// # Errors
///
/// Returns `Corrupt` if the value is not a policy.
pub fn decode_retention_policy(key: &[u8], value: Bytes) -> Result<RetentionPolicy> {
    let record: PolicyRecord = records::decode(value)?;
    Ok(record.into_policy(String::from_utf8_lossy(&key[1..]).into_owned()))
}

/// Checks that a row is a valid policy, and returns the reason if it is not. `pattern` is the row
/// key without its tag.
pub(crate) fn check_row(pattern: &[u8], value: &Bytes) -> Result<(), &'static str> {
    let pattern = std::str::from_utf8(pattern).map_err(|_| "a pattern that is not UTF-8")?;
    let record = PolicyRecord::decode(value.clone());
    let record = record.map_err(|_| "a record that cannot be read")?;
    match record.inherited {
        Some(all) if pattern == inherited::ROW => {
            all.into_policies().iter().try_for_each(check_stored)
        }
        _ => check_stored(&record.into_policy(pattern.to_owned())),
    }
}

fn check_stored(policy: &RetentionPolicy) -> Result<(), &'static str> {
    check_pattern(&policy.pattern).map_err(|_| "an invalid retention pattern")?;
    let checked = check_limits(policy.limits).and(thinning::check(policy.keep));
    checked.map_err(|_| "invalid retention limits")
}

fn check_limits(limits: RetentionLimits) -> Result<()> {
    let ages = RETENTION_AGE_MIN..=RETENTION_AGE_MAX;
    if let Some(age) = limits.max_age.filter(|age| !ages.contains(age)) {
        return Err(Error::invalid(
            "the maximum age must be between 1 second and 100 years; set no age to keep \
                 history for ever",
        )
        .with("max_age_ms", age.as_millis()));
    }
    if limits.max_versions == Some(0) {
        return Err(Error::invalid(
            "a policy must keep at least one version; set 1 to keep only the current \
             version",
        ));
    }
    Ok(())
}

impl From<&RetentionPolicy> for PolicyRecord {
    fn from(policy: &RetentionPolicy) -> Self {
        let limits = policy.limits;
        let ms = |age: Duration| u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        Self {
            max_age_ms: limits.max_age.map(ms),
            max_versions: limits.max_versions,
            actor: policy.actor.clone(),
            time: policy.time.0,
            keep: (!policy.keep.is_empty()).then(|| policy.keep.into()),
            inherited: None,
        }
    }
}

impl PolicyRecord {
    fn into_policy(self, pattern: String) -> RetentionPolicy {
        RetentionPolicy {
            pattern,
            limits: RetentionLimits {
                max_age: self.max_age_ms.map(Duration::from_millis),
                max_versions: self.max_versions,
            },
            keep: self.keep.unwrap_or_default().into(),
            actor: self.actor,
            time: Timestamp(self.time),
        }
    }
}

/// Returns the glob for everything below a directory.
fn all_below(dir: &str) -> String {
    format!("{}/**", dir.trim_end_matches('/'))
}

fn no_such_policy(pattern: &str) -> Error {
    Error::not_found("there is no policy for this pattern; list the policies")
        .with("pattern", path::shown(pattern))
}

/// The maximum length of a policy's pattern, which is part of a row key.
const PATTERN_BYTES_MAX: usize = 512;

fn check_pattern(pattern: &str) -> Result<()> {
    let refused =
        |why: &'static str| Err(Error::invalid(why).with("pattern", path::shown(pattern)));
    if !pattern.starts_with('/') || pattern.contains('\0') {
        return refused("the pattern of a policy must be an absolute glob, such as /logs/**");
    }
    if pattern.len() > PATTERN_BYTES_MAX {
        return refused("the pattern of a policy is limited to 512 bytes; shorten it");
    }
    PathPattern::new(pattern, "/").map(drop)
}
