//! Quotas that span subzones. A subzone may grow up to its *allowance*, which the zone above it counts
//! as used. A commit that finds too little room asks a [`Broker`] to move room between zones, and restarts.

use std::collections::HashMap;
use std::error::Error as _;
use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_api::{Quota, QuotaKind, QuotaUse};
use nexus_kernel::{Error, Result};

use super::{Load, Meter, Reservation, State};
use crate::tree::Tree;

/// Moves unused room between the zones that share a quota.
#[async_trait]
pub trait Broker: Send + Sync + 'static {
    /// Returns when the change is worth another attempt, or fails if it does not fit.
    async fn make_room(&self, shortage: &Shortage) -> Result<()>;
}

/// What a subzone may hold, together with its own subzones.
#[derive(Clone, Copy, Default)]
pub(super) struct Allowance {
    /// The lowest limits above the zone. A quantity without a limit needs no allowance.
    limits: Quota,
    most: Load,
    /// Counts how often the allowance was given back, which voids the replies that are under way.
    epoch: u64,
}

impl State {
    /// Returns the allowance that a change needs, in the quantities of which there is too little.
    pub(super) fn wanted(&self, needed: Load) -> Option<Load> {
        let Allowance { limits, most, .. } = self.allowance;
        let total = self.held + self.lent + needed;
        let of = |limit: Option<u64>, needed: i64, total: i64, most: i64| {
            let is_short = limit.is_some() && needed > 0 && total > most;
            if is_short { total } else { 0 }
        };
        let wanted = Load {
            files: of(limits.files, needed.files, total.files, most.files),
            bytes: of(limits.bytes, needed.bytes, total.bytes, most.bytes),
        };
        (wanted != Load::default()).then_some(wanted)
    }

    fn free(&self) -> Load {
        let Allowance { limits, most, .. } = self.allowance;
        let of = |own: Option<u64>, above: Option<u64>, most: i64| {
            let own = own
                .and_then(|it| i64::try_from(it).ok())
                .unwrap_or(i64::MAX);
            above.map_or(own, |_| own.min(most))
        };
        let most = Load {
            files: of(self.quota.files, limits.files, most.files),
            bytes: of(self.quota.bytes, limits.bytes, most.bytes),
        };
        most - (self.held + self.lent).growth()
    }
}

/// The cause of a refusal that room from another zone might lift.
#[derive(Clone)]
pub struct Shortage {
    pub(super) meter: Arc<Meter>,
    pub(super) needed: Load,
}

impl Shortage {
    /// Returns the shortage that caused an error.
    #[must_use]
    pub fn of(error: &Error) -> Option<&Self> {
        error.source()?.downcast_ref()
    }

    /// Checks the change against the quota again.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if it does not fit beside the allowances of the subzones.
    pub fn check_quota(&self) -> Result<()> {
        self.meter.check(&self.meter.state.lock(), self.needed)
    }

    /// Returns the allowance to ask the parent for, if any, and the epoch for [`allow`](Self::allow).
    #[must_use]
    pub fn wanted(&self) -> Option<(Load, u64)> {
        let state = self.meter.state.lock();
        Some((state.wanted(self.needed)?, state.allowance.epoch))
    }

    /// Raises the zone's allowance, unless it was given back after it was asked for.
    pub fn allow(&self, most: Load, epoch: u64) {
        let allowance = &mut self.meter.state.lock().allowance;
        if allowance.epoch == epoch {
            allowance.most += (most - allowance.most).growth();
        }
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the quota is shared with other zones")
    }
}

impl fmt::Debug for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Shortage {}

/// Room that is reserved for a subzone until its new allowance is counted.
pub struct Loan {
    /// By how much the allowance may grow.
    pub amount: Load,
    _reserved: Vec<Reservation>,
}

/// A zone's part in the quotas that span zones. A `chain` is the inodes from the root to a mount point.
#[derive(Clone, Copy)]
pub struct Allowances<'a>(&'a Tree);

impl Allowances<'_> {
    /// Sets the broker, unless there is one.
    pub fn connect(self, broker: impl FnOnce() -> Box<dyn Broker>) {
        self.0.quotas.broker.get_or_init(broker);
    }

    fn meters(self, chain: &[u64]) -> Vec<Arc<Meter>> {
        let marks = self.0.quotas.directories.marks();
        let along = chain.iter().filter_map(|dir| marks.meters.get(dir));
        along.chain(&self.0.meter).cloned().collect()
    }

    /// Returns the lowest limits that apply at a mount point, including those above this zone.
    #[must_use]
    pub fn limits_at(self, chain: &[u64]) -> Quota {
        let mut all = Vec::new();
        for meter in self.meters(chain) {
            let state = meter.state.lock();
            all.extend([state.quota, state.allowance.limits]);
        }
        Quota {
            files: all.iter().filter_map(|it| it.files).min(),
            bytes: all.iter().filter_map(|it| it.bytes).min(),
            requests_per_second: None,
        }
    }

    /// Returns whether the quota that is short of room covers a mount point.
    #[must_use]
    pub fn covers(self, shortage: &Shortage, chain: &[u64]) -> bool {
        let meters = self.meters(chain);
        meters.iter().any(|it| Arc::ptr_eq(it, &shortage.meter))
    }

    /// Returns whether the allowances exceed what a quota above a mount point leaves.
    #[must_use]
    pub fn is_overdrawn(self, chain: &[u64]) -> bool {
        self.meters(chain).iter().any(|meter| {
            let state = *meter.state.lock();
            let mut quotas = meter.uses(state.quota, state.held + state.lent);
            quotas.any(|it| it.used > it.limit)
        })
    }

    /// Counts these allowances for the quotas above their mount points, in place of the earlier ones.
    pub fn count(self, allowances: &[(Vec<u64>, Load)]) {
        let (mut below, mut all) = (HashMap::<u64, Load>::new(), Load::default());
        for (chain, load) in allowances {
            all += *load;
            for dir in chain {
                *below.entry(*dir).or_default() += *load;
            }
        }
        for (dir, meter) in &self.0.quotas.directories.marks().meters {
            meter.state.lock().lent = below.get(dir).copied().unwrap_or_default();
        }
        if let Some(meter) = &self.0.meter {
            meter.state.lock().lent = all;
        }
    }

    /// Reserves what a subzone needs, and one of `shares` equal parts of the room that is then left.
    ///
    /// # Errors
    ///
    /// `LimitExceeded`, which may be caused by a [`Shortage`].
    pub fn lend(self, chain: &[u64], needed: Load, shares: i64) -> Result<Loan> {
        let meters = self.meters(chain);
        let free = Vec::from_iter(meters.iter().map(|it| it.state.lock().free()));
        let ample = |kind| {
            let (needed, free) = (needed.get(kind), free.iter().map(|it| it.get(kind)).min());
            let free = free.filter(|free| needed > 0 && *free > needed);
            needed + free.map_or(0, |free| (free - needed) / shares)
        };
        let reserve = |amount: Load| -> Result<Loan> {
            let reserved = meters.iter().map(|it| it.reserve(amount, amount));
            Ok(Loan {
                amount,
                _reserved: reserved.collect::<Result<_>>()?,
            })
        };
        let (files, bytes) = (ample(QuotaKind::Files), ample(QuotaKind::Bytes));
        reserve(Load { files, bytes }).or_else(|_| reserve(needed))
    }

    /// Gives this zone's allowance back, and notes the limits above it. Returns what the zone holds and
    /// has lent, which cannot grow until it gets a new allowance.
    ///
    /// # Errors
    ///
    /// `Unsupported` if the zone was opened without a meter.
    pub fn give_back(self, limits: Quota) -> Result<Load> {
        let meter = self.0.meter.as_ref().ok_or_else(|| {
            Error::unsupported(
                "this server does not count the files of a subzone; remove the quota above it",
            )
        })?;
        let mut state = meter.state.lock();
        state.allowance = Allowance {
            limits,
            most: Load::default(),
            epoch: state.allowance.epoch + 1,
        };
        Ok((state.held + state.lent).growth())
    }
}

#[nexus_macros::compile_once]
impl Tree {
    /// Returns the zone's part in the quotas that span zones.
    pub fn allowances(&self) -> Allowances<'_> {
        Allowances(self)
    }

    /// Returns the lowest limits above this zone, with what this zone alone uses of them.
    pub(super) fn quotas_above(&self) -> Vec<QuotaUse> {
        let Some(meter) = &self.meter else {
            return Vec::new();
        };
        let state = *meter.state.lock();
        let uses = meter.uses(state.allowance.limits, state.held);
        uses.map(|it| QuotaUse {
            imposed: false,
            ..it
        })
        .collect()
    }

    /// Returns whether other zones use a quota that applies to all of this zone.
    pub fn shares_quota(&self) -> bool {
        let meters = self.allowances().meters(&[crate::types::Ino::ROOT.0]);
        let lends = |it: &Arc<Meter>| it.has_limits() && it.state.lock().lent != Load::default();
        meters.iter().any(lends) || !self.quotas_above().is_empty()
    }

    /// Returns the error of a commit, unless other zones have made room for it.
    pub(crate) async fn make_room_after(&self, error: Error) -> Result<()> {
        if let (Some(shortage), Some(broker)) = (Shortage::of(&error), self.quotas.broker.get()) {
            return broker.make_room(shortage).await;
        }
        Err(error)
    }
}
