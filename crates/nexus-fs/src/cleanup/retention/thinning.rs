//! Thinning retention, which keeps all recent states and, of the older ones, those that were
//! current at the end of an hour, a day, a week, a month or a year.
//!
//! The end of a period is a fixed time, which gives one revision for all files. What is kept
//! therefore does not depend on when or how often the collector runs, and the kept states of
//! different files belong together.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use jiff::civil::DateTime;
use jiff::tz::Offset;
use jiff::{Span, ToSpan};
use nexus_api::Thinning;
use nexus_api::time::nanos;
use nexus_kernel::{Error, Result, Revision, Timestamp};
use prost::Message;

use super::{RETENTION_AGE_MAX, RETENTION_AGE_MIN};
use crate::shared::Shared;

const PERIODS_MAX: u32 = 1_000;
const YEARS_MAX: u32 = 100;
/// After this time, every change with an earlier timestamp has been committed.
const SETTLED_AFTER: Duration = Duration::from_hours(1);

/// The rules as they are stored.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct ThinningRecord {
    #[prost(uint64, optional, tag = "1")]
    within_ms: Option<u64>,
    #[prost(uint32, optional, tag = "2")]
    last: Option<u32>,
    #[prost(uint32, optional, tag = "3")]
    hourly: Option<u32>,
    #[prost(uint32, optional, tag = "4")]
    daily: Option<u32>,
    #[prost(uint32, optional, tag = "5")]
    weekly: Option<u32>,
    #[prost(uint32, optional, tag = "6")]
    monthly: Option<u32>,
    #[prost(uint32, optional, tag = "7")]
    yearly: Option<u32>,
}

impl From<Thinning> for ThinningRecord {
    fn from(keep: Thinning) -> Self {
        Self {
            within_ms: keep.within_ms,
            last: keep.last,
            hourly: keep.hourly,
            daily: keep.daily,
            weekly: keep.weekly,
            monthly: keep.monthly,
            yearly: keep.yearly,
        }
    }
}

impl From<ThinningRecord> for Thinning {
    fn from(keep: ThinningRecord) -> Self {
        Self {
            within_ms: keep.within_ms,
            last: keep.last,
            hourly: keep.hourly,
            daily: keep.daily,
            weekly: keep.weekly,
            monthly: keep.monthly,
            yearly: keep.yearly,
        }
    }
}

pub(super) fn check(keep: Thinning) -> Result<()> {
    let ages = RETENTION_AGE_MIN..=RETENTION_AGE_MAX;
    if let Some(ms) = keep.within_ms
        && !ages.contains(&Duration::from_millis(ms))
    {
        return Err(Error::invalid(
            "the time within which all history is kept must be between 1 second and 100 years",
        )
        .with("within_ms", ms));
    }
    for (rule, count, most) in [
        ("last", keep.last, u32::MAX),
        ("hourly", keep.hourly, PERIODS_MAX),
        ("daily", keep.daily, PERIODS_MAX),
        ("weekly", keep.weekly, PERIODS_MAX),
        ("monthly", keep.monthly, PERIODS_MAX),
        ("yearly", keep.yearly, YEARS_MAX),
    ] {
        if let Some(count) = count.filter(|count| !(1..=most).contains(count)) {
            return Err(Error::invalid(format!(
                "the rule `{rule}` must keep between 1 and {most} states; change it or leave it out"
            ))
            .with(rule, count));
        }
    }
    Ok(())
}

/// The states that the rules of one policy keep, with times converted to revisions.
pub(super) struct Kept {
    /// Every state that ended after this revision is kept.
    all_after: Revision,
    /// The revisions at the ends of the periods.
    period_ends: BTreeSet<Revision>,
    last: Option<u32>,
}

impl Kept {
    /// Returns whether a rule keeps the state that was current from `since` until `end`, and whose
    /// file has had `newer_versions` since.
    pub(super) fn includes(&self, since: Revision, end: Revision, newer_versions: u64) -> bool {
        end > self.all_after
            || self.last.is_some_and(|last| newer_versions < last.into())
            || self
                .period_ends
                .range(since..)
                .next()
                .is_some_and(|at| *at < end)
    }

    /// Returns the oldest revision that must stay readable. The newest versions of a file can have
    /// any age, so there is none if they are kept.
    pub(super) fn oldest(&self) -> Option<Revision> {
        let oldest = self
            .period_ends
            .first()
            .map_or(self.all_after, |end| self.all_after.min(*end));
        self.last.is_none().then_some(oldest)
    }
}

/// Finds the revisions at the ends of periods for one plan. Each takes a search of the operation
/// log, so the results are cached from one plan to the next.
pub(super) struct Calendar<'a> {
    zone: &'a Shared,
    now: Timestamp,
    /// The revisions that this plan uses, by time.
    used: HashMap<i64, Revision>,
}

impl<'a> Calendar<'a> {
    pub(super) fn new(zone: &'a Shared, now: Timestamp) -> Self {
        Self {
            zone,
            now,
            used: HashMap::new(),
        }
    }

    pub(super) async fn kept_by(&mut self, keep: Thinning) -> Result<Kept> {
        let within = Duration::from_millis(keep.within_ms.unwrap_or(0));
        let all_after = self.zone.revision_before(self.now, within).await?;
        let mut period_ends = BTreeSet::new();
        for time in ends_of_periods(keep, self.now).into_iter().rev() {
            let revision = self.revision_at(time).await?;
            period_ends.insert(revision);
            if revision <= self.zone.floor.get() {
                break;
            }
        }
        Ok(Kept {
            all_after,
            period_ends,
            last: keep.last,
        })
    }

    async fn revision_at(&mut self, time: i64) -> Result<Revision> {
        let cached = self.zone.retention.period_ends.lock().get(&time).copied();
        let revision = match cached.or(self.used.get(&time).copied()) {
            Some(revision) => revision,
            None => self.zone.revision_at(Timestamp(time)).await?,
        };
        self.used.insert(time, revision);
        Ok(revision)
    }

    /// Caches the revisions that can no longer change.
    pub(super) fn finish(mut self) {
        self.used
            .retain(|time, _| time.saturating_add(nanos(SETTLED_AFTER)) < self.zone.now().0);
        *self.zone.retention.period_ends.lock() = self.used;
    }
}

/// Returns the times, in nanoseconds, at which the periods that the rules keep have ended.
fn ends_of_periods(keep: Thinning, now: Timestamp) -> BTreeSet<i64> {
    let now = jiff::Timestamp::from_nanosecond(now.0.into());
    let now = Offset::UTC.to_datetime(now.expect("64 bits of nanoseconds are a valid time"));
    let today = now.start_of_day();
    let monday = today.saturating_sub(i64::from(now.weekday().to_monday_zero_offset()).days());
    let rules: [(Option<u32>, DateTime, Span); 5] = [
        (keep.hourly, now.date().at(now.hour(), 0, 0, 0), 1.hour()),
        (keep.daily, today, 1.day()),
        (keep.weekly, monday, 1.week()),
        (keep.monthly, today.first_of_month(), 1.month()),
        (keep.yearly, today.first_of_year(), 1.year()),
    ];
    rules
        .into_iter()
        .flat_map(|(count, newest, period)| {
            newest.series(-period).take(count.unwrap_or(0) as usize)
        })
        .filter_map(|end| {
            Offset::UTC
                .to_timestamp(end)
                .ok()?
                .as_nanosecond()
                .try_into()
                .ok()
        })
        .collect()
}
