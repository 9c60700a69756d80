//! Parses and formats dates and times. A time without an offset is in the local time zone (`TZ` or
//! `/etc/localtime`).

use jiff::civil::{Date, Time};
use jiff::tz::{Offset, TimeZone};
use jiff::{Span, ToSpan, ZonedDateTime};
use nexus_client::Timestamp;

/// A time that was parsed from the command line.
#[derive(Clone, Debug)]
pub(crate) struct ParsedTime {
    pub(crate) time: ZonedDateTime,
    /// Whether the time has no fractional seconds, and therefore means that whole second. Times are
    /// printed to the second, and a printed time must find the changes that it was printed for.
    whole_second: bool,
    /// Whether the text included a UTC offset.
    pub(crate) has_offset: bool,
}

/// Whether a time of day without a date means its previous or its next occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Nearest {
    Past,
    Future,
}

impl ParsedTime {
    /// Parses `2026-12-22 20:15:03+01:00` and its shorter forms, such as `2026-12-22 20:15`,
    /// `2026-12-22`, `20:15` and `yesterday 20:15`. Returns `None` if the text is not a time.
    pub(crate) fn read(text: &str, now: Timestamp, zone: &TimeZone, of: Nearest) -> Option<Self> {
        let (text, offset) = split_offset(text.trim());
        let zone = offset.map_or_else(|| zone.clone(), Offset::to_time_zone);
        let now = zoned(now, zone.clone())?;
        let (day, hour) = match text.split_once([' ', 'T']) {
            Some((day, hour)) => (Some(day), Some(hour.trim())),
            None if text.contains(':') => (None, Some(text)),
            None => (Some(text), None),
        };
        // ISO 8601 basic forms such as 20261222 are not accepted, because they are revision
        // numbers.
        let time: Time = match hour {
            Some(hour) => hour.contains(':').then(|| hour.parse().ok())??,
            None => Time::midnight(),
        };
        let date = match day {
            Some(day) => date(day, now.date(), hour.is_some())?,
            None => now.date(),
        };
        let mut time = date.to_datetime(time).to_zoned_datetime(zone).ok()?;
        if day.is_none() {
            time = nearest(time, &now, of)?;
        }
        Some(Self {
            time,
            whole_second: hour.is_some_and(|hour| !hour.contains(['.', ','])),
            has_offset: offset.is_some(),
        })
    }

    /// Returns the first instant that the time covers.
    pub(crate) fn begin(&self) -> Option<Timestamp> {
        i64::try_from(self.time.timestamp().as_nanosecond())
            .ok()
            .map(Timestamp)
    }

    /// Returns the last instant that the time covers.
    pub(crate) fn end(&self) -> Option<Timestamp> {
        let begin = self.begin()?;
        Some(match self.whole_second {
            true => begin.plus_nanos(999_999_999),
            false => begin,
        })
    }
}

/// Formats a time to the second, with its offset, or `Z` for UTC.
pub(crate) fn shown(time: Timestamp, zone: TimeZone) -> String {
    let is_utc = zone == TimeZone::UTC;
    let format = if is_utc { "%F %TZ" } else { "%F %T%:z" };
    zoned(time, zone).map_or_else(
        || time.0.to_string(),
        |time| time.strftime(format).to_string(),
    )
}

/// Formats a time as RFC 3339, with as many fractional digits as it needs.
pub(crate) fn exact(time: Timestamp, zone: TimeZone) -> String {
    zoned(time, zone).map_or_else(
        || time.0.to_string(),
        |time| time.strftime("%FT%T%.f%:z").to_string(),
    )
}

fn zoned(time: Timestamp, zone: TimeZone) -> Option<ZonedDateTime> {
    let time = jiff::Timestamp::from_nanosecond(i128::from(time.0)).ok()?;
    Some(time.to_zoned_datetime(zone))
}

/// Returns the end of `today`, of `tomorrow`, or of the next day with a name such as `friday`,
/// which may be today.
pub(crate) fn end_of_day(name: &str, now: Timestamp, zone: TimeZone) -> Option<Timestamp> {
    let today = zoned(now, zone.clone())?.date();
    let mut week = today.series(1.day()).take(7);
    let day = match name.to_lowercase().as_str() {
        "today" => today,
        "tomorrow" => week.nth(1)?,
        name => week.find(|day| day.strftime("%A").to_string().eq_ignore_ascii_case(name))?,
    };
    let end = day
        .tomorrow()
        .ok()?
        .to_zoned_datetime(zone)
        .ok()?
        .timestamp();
    end.as_nanosecond().try_into().ok().map(Timestamp)
}

/// Parses a date such as `2026-12-22`. A word such as `yesterday` is accepted only before a time of
/// day; on its own it may be a snapshot's name, which only the node can resolve.
fn date(text: &str, today: Date, has_hour: bool) -> Option<Date> {
    let days: Span = match text {
        "yesterday" if has_hour => -1.days(),
        "today" if has_hour => 0.days(),
        "tomorrow" if has_hour => 1.days(),
        _ => return text.contains('-').then(|| text.parse().ok())?,
    };
    today.checked_add(days).ok()
}

/// Moves a time of day by one day, if necessary, so that it is on the requested side of `now`.
fn nearest(time: ZonedDateTime, now: &ZonedDateTime, of: Nearest) -> Option<ZonedDateTime> {
    let days: Span = match of {
        Nearest::Past if time > *now => -1.days(),
        Nearest::Future if time < *now => 1.days(),
        _ => return Some(time),
    };
    time.checked_add(days).ok()
}

/// Splits the offset from a time such as `20:15+01:00`, `20:15 +0100`, `20:15Z` or `20:15 UTC`.
fn split_offset(text: &str) -> (&str, Option<Offset>) {
    for utc in ["UTC", "Z", "z"] {
        if let Some(rest) = text.strip_suffix(utc) {
            return (rest.trim_end(), Some(Offset::UTC));
        }
    }
    let hour_ends = text.find(':').unwrap_or(text.len());
    let sign = text[hour_ends..].rfind(['+', '-']);
    let found = sign.and_then(|at| {
        let (rest, offset) = text.split_at(hour_ends + at);
        Some((rest.trim_end(), Some(parse_offset(offset)?)))
    });
    found.unwrap_or((text, None))
}

fn parse_offset(text: &str) -> Option<Offset> {
    let (sign, digits) = text.split_at_checked(1)?;
    let digits = digits.replace(':', "");
    let is_offset = matches!(digits.len(), 2 | 4) && digits.bytes().all(|b| b.is_ascii_digit());
    let number: i32 = is_offset.then(|| format!("{digits:0<4}").parse().ok())??;
    let seconds = number / 100 * 3600 + number % 100 * 60;
    Offset::from_seconds(if sign == "-" { -seconds } else { seconds }).ok()
}

#[cfg(test)]
mod tests;
