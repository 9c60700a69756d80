//! Functions that format and parse timestamps as RFC 3339 text.

use nexus_kernel::Timestamp;

/// Formats a time as RFC 3339 in UTC, with as many fractional digits as it needs.
#[must_use]
pub fn format_rfc3339(time: Timestamp) -> String {
    match jiff::Timestamp::from_nanosecond(i128::from(time.0)) {
        Ok(time) => time.to_string(),
        Err(_) => time.0.to_string(),
    }
}

/// Parses an RFC 3339 time with any offset. Returns `None` if the text is invalid or outside the
/// range of [`Timestamp`].
#[must_use]
pub fn parse_rfc3339(text: &str) -> Option<Timestamp> {
    let time: jiff::Timestamp = text.parse().ok()?;
    i64::try_from(time.as_nanosecond()).ok().map(Timestamp)
}

/// Parses like [`parse_rfc3339`], but assumes UTC if the offset is missing, and treats a date alone
/// as the start of that day.
#[doc(hidden)]
#[must_use]
pub fn parse_time_or_date(text: &str) -> Option<Timestamp> {
    ["", "Z", "T00:00:00Z"]
        .iter()
        .find_map(|rest| parse_rfc3339(&format!("{text}{rest}")))
}

/// Converts a duration to nanoseconds, the unit of timestamps. The result saturates at about 292
/// years.
#[doc(hidden)]
#[must_use]
pub fn nanos(duration: std::time::Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}
