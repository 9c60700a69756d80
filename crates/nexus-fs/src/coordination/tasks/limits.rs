//! The limits of work queues, and the checks of requests against them.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use nexus_api::TASK_WAIT_MS_MAX;
use nexus_kernel::{Error, Result};
use serde_json::Value;
use tokio::time::Instant;

pub(super) const HOUR_MS: u64 = 3_600_000;
pub(super) const DAY_MS: u64 = 24 * HOUR_MS;
const JSON_BYTES_MAX: usize = 64 << 10;
const JSON_DEPTH_MAX: usize = 64;

pub(super) fn after(time: i64, ms: u64) -> i64 {
    time.saturating_add_unsigned(ms.saturating_mul(1_000_000))
}

pub(super) fn within<T: PartialOrd + std::fmt::Display>(
    name: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<T> {
    if range.contains(&value) {
        return Ok(value);
    }
    let message = format!("{name} must be from {} to {}", range.start(), range.end());
    Err(Error::invalid(message).with("given", value))
}

pub(super) fn lease_ms(ms: u64) -> Result<u64> {
    within("`lease_ms`", ms, 1..=DAY_MS)
}

pub(super) fn end_of_wait(ms: u64) -> Result<Instant> {
    within("`wait_ms`", ms, 0..=TASK_WAIT_MS_MAX)?;
    Ok(Instant::now() + Duration::from_millis(ms))
}

/// Returns the capabilities sorted, and without duplicates.
pub(super) fn capabilities(mut names: Vec<String>, count_max: usize) -> Result<Vec<String>> {
    within("the number of capabilities", names.len(), 0..=count_max)?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.:/=+".contains(c);
    for name in &names {
        if !(1..=64).contains(&name.len()) || !name.chars().all(is_allowed) {
            return Err(Error::invalid(
                "a capability must have 1 to 64 ASCII letters, digits or characters of -_.:/=+",
            )
            .with("capability", crate::path::shown(name)));
        }
    }
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

/// Encodes a payload or result. The limit on depth lets clients parse the responses that contain it.
pub(super) fn json(name: &str, value: &Value) -> Result<Bytes> {
    fn fits(value: &Value, levels: usize) -> bool {
        match value {
            Value::Array(items) => levels > 0 && items.iter().all(|it| fits(it, levels - 1)),
            Value::Object(fields) => levels > 0 && fields.values().all(|it| fits(it, levels - 1)),
            _ => true,
        }
    }
    let text = fits(value, JSON_DEPTH_MAX).then(|| value.to_string());
    let text = text.filter(|text| text.len() <= JSON_BYTES_MAX);
    text.map(Bytes::from).ok_or_else(|| {
        Error::limit(format!(
            "the {name} exceeds 64 KiB or 64 levels of JSON; write it to a file, and pass the path"
        ))
    })
}
