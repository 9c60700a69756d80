//! CEL's timestamp accessors, such as `getHours`, for caveat expressions.

use jiff::Timestamp;
use jiff::tz::Offset;

/// Returns the part of a timestamp that a function such as `getHours` selects, in UTC.
pub(super) fn part(function: &str, nanos: i64) -> Option<i64> {
    let moment = Offset::UTC.to_datetime(Timestamp::from_nanosecond(nanos.into()).ok()?);
    Some(match function {
        "getFullYear" => moment.year().into(),
        // These three are zero-based.
        "getMonth" => i64::from(moment.month()) - 1,
        "getDayOfMonth" => i64::from(moment.day()) - 1,
        "getDayOfYear" => i64::from(moment.day_of_year()) - 1,
        "getDate" => moment.day().into(),
        // Sunday is 0.
        "getDayOfWeek" => moment.weekday().to_sunday_zero_offset().into(),
        "getHours" => moment.hour().into(),
        "getMinutes" => moment.minute().into(),
        "getSeconds" => moment.second().into(),
        "getMilliseconds" => moment.millisecond().into(),
        _ => return None,
    })
}
