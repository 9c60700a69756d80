//! Computes the times at which a scheduled workflow starts, from a cron expression or a fixed
//! interval.

use std::time::Duration;

use croner::Cron;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use serde::Deserialize;

use crate::context::later;

/// A scheduled time counts as missed when it is further in the past than this.
const LATE_MAX: Duration = Duration::from_mins(1);
const CAUGHT_UP_MAX: usize = 100;
const SECOND: i64 = 1_000_000_000;

/// The policy for scheduled times that were missed because the node was down or its clock jumped.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Missed {
    Skip,
    /// Starts one execution, for the latest missed time.
    #[default]
    Once,
    /// Starts one execution for each missed time, up to 100.
    All,
}

#[derive(Clone, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Pattern(Box<Cron>);

impl TryFrom<String> for Pattern {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let cron = text.parse().map_err(|why| {
            format!("invalid cron expression; expected, for example, \"30 9 * * MON-FRI\": {why}")
        })?;
        Ok(Self(Box::new(cron)))
    }
}

#[derive(Clone, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct NamedTimeZone(pub TimeZone);

impl TryFrom<String> for NamedTimeZone {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        TimeZone::get(name.trim())
            .map(Self)
            .map_err(|_| "unknown time zone; expected, for example, Europe/Berlin or UTC")
    }
}

pub(super) enum Times {
    Cron(Pattern, TimeZone),
    Every(Duration),
}

pub(super) struct Schedule {
    pub times: Times,
    pub missed: Missed,
}

impl Schedule {
    pub(super) fn next_after(&self, last: i64) -> Option<i64> {
        match &self.times {
            Times::Cron(Pattern(cron), zone) => {
                nanos(&cron.find_next_occurrence(&zoned(last, zone)?, false).ok()?)
            }
            Times::Every(period) => Some(later(last, *period)),
        }
    }

    /// Returns the scheduled times after `last` for which executions start now, and the new value
    /// of `last`.
    pub(super) fn due(&self, last: i64, now: i64) -> (Vec<i64>, i64) {
        let passed = std::iter::successors(self.next_after(last), |time| self.next_after(*time));
        let mut passed: Vec<_> = passed
            .take_while(|time| *time <= now)
            .take(CAUGHT_UP_MAX)
            .collect();
        let Some(mut latest) = passed.last().copied() else {
            return (passed, last);
        };
        if passed.len() == CAUGHT_UP_MAX {
            latest = self
                .latest(latest, now)
                .map_or(latest, |time| time.max(latest));
        }
        match self.missed {
            Missed::All => {}
            Missed::Skip if now > later(latest, LATE_MAX) => passed.clear(),
            Missed::Skip | Missed::Once => passed = vec![latest],
        }
        (passed, latest)
    }

    fn latest(&self, last: i64, now: i64) -> Option<i64> {
        match &self.times {
            Times::Cron(Pattern(cron), zone) => nanos(
                &cron
                    .find_previous_occurrence(&zoned(now, zone)?, true)
                    .ok()?,
            ),
            Times::Every(period) => {
                Some(now - (now - last) % i64::try_from(period.as_nanos()).ok()?)
            }
        }
    }
}

fn zoned(time: i64, zone: &TimeZone) -> Option<ZonedDateTime> {
    Some(
        Timestamp::from_second(time.div_euclid(SECOND))
            .ok()?
            .to_zoned_datetime(zone.clone()),
    )
}

fn nanos(time: &ZonedDateTime) -> Option<i64> {
    time.timestamp().as_second().checked_mul(SECOND)
}
