//! Decides whether a lease can be granted, using only the lock's stored rows and the current time.

use nexus_kernel::{Error, Result, Timestamp};

use super::rows::{LockRows, Row};
use super::{LEASES_MAX, LockMode};

/// A request for a lease.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub mode: LockMode,
    /// The requester's place in the queue, if it has one.
    pub place: Option<u64>,
    pub now: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The lease may be granted.
    Free,
    /// Other holders or waiters come first. `until` is when the first of them expires.
    Taken { until: Timestamp },
}

/// Decides whether a claim can be granted. The order is fair: a claim never overtakes an earlier
/// waiter, even if both could hold the lock together.
///
/// # Errors
///
/// `Conflict` for a counting lock that is in use with a different number of permits, and
/// `LimitExceeded` if the lock has too many holders.
pub(super) fn judge(stored: &LockRows, claim: Claim) -> Result<Verdict> {
    let holders: Vec<&Row> = live(&stored.leases, claim.now).collect();
    let queue = live(&stored.queue, claim.now);
    let before: Vec<&Row> = queue
        .filter(|row| claim.place.is_none_or(|own| row.stamp < own))
        .collect();
    check_permits(claim.mode, holders.iter().chain(&before).copied())?;
    if let Some(until) = before.iter().map(|row| row.until()).min() {
        return Ok(Verdict::Taken { until });
    }
    if !is_compatible(claim.mode, &holders) {
        let until = holders.iter().map(|row| row.until()).min();
        return Ok(Verdict::Taken {
            until: until.expect("a claim conflicts only if there is a holder"),
        });
    }
    if holders.len() >= LEASES_MAX {
        return Err(Error::limit(
            "this lock has too many holders; try again after some have released it",
        )
        .with("limit", LEASES_MAX));
    }
    Ok(Verdict::Free)
}

pub(super) fn live(rows: &[Row], now: Timestamp) -> impl Iterator<Item = &Row> {
    rows.iter().filter(move |row| row.is_live(now))
}

/// Returns the expired rows that a grant removes, limited to stamps below `before` if it is given.
pub(super) fn expired(
    rows: &[Row],
    now: Timestamp,
    before: Option<u64>,
) -> impl Iterator<Item = &Row> {
    rows.iter()
        .filter(move |row| !row.is_live(now) && before.is_none_or(|place| row.stamp < place))
}

fn is_compatible(mode: LockMode, holders: &[&Row]) -> bool {
    match mode {
        LockMode::Exclusive => holders.is_empty(),
        LockMode::Shared => holders.iter().all(|row| row.mode == LockMode::Shared),
        LockMode::Counting { permits } => {
            holders.len() < permits as usize && holders.iter().all(|row| row.mode == mode)
        }
    }
}

/// Checks that all holders and waiters of a counting lock use the requested number of permits.
pub(super) fn check_permits<'r>(
    asked: LockMode,
    used: impl Iterator<Item = &'r Row>,
) -> Result<()> {
    let LockMode::Counting { permits: asked } = asked else {
        return Ok(());
    };
    let mut counts = used.filter_map(|row| match row.mode {
        LockMode::Counting { permits } => Some(permits),
        LockMode::Exclusive | LockMode::Shared => None,
    });
    match counts.find(|permits| *permits != asked) {
        None => Ok(()),
        Some(permits) => Err(Error::conflict(
            "this counting lock is in use with a different number of permits; request the \
             same number, or wait until the lock is unused",
        )
        .with("permits", permits)
        .with("asked", asked)),
    }
}

#[cfg(test)]
mod tests;
