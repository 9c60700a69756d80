//! The settings for automatic garbage collection, compaction and scrubs.

use std::num::NonZeroU64;
use std::time::Duration;

use nexus_fs::HousekeepingConfig;
use nexus_kernel::Result;

use super::{RawConfig, set, values};

pub(super) fn read(raw: &RawConfig) -> Result<HousekeepingConfig> {
    let mut config = HousekeepingConfig::default();
    config.every = raw.read(&set::HOUSEKEEPING_EVERY, values::maybe_interval)?;
    config.share = raw.read(&set::HOUSEKEEPING_SHARE, percentage)?;
    config.scrub_every = raw.read(&set::SCRUB_EVERY, long_interval)?;
    config.scrub_rate = raw.read(&set::SCRUB_RATE, rate)?;
    Ok(config)
}

fn percentage(text: &str) -> Result<u32, &'static str> {
    let number = text.parse().ok().filter(|it| (1..=100).contains(it));
    number.ok_or("expected a whole number from 1 to 100")
}

fn rate(text: &str) -> Result<NonZeroU64, &'static str> {
    NonZeroU64::new(values::bytes(text)?)
        .ok_or("the rate must not be 0; to stop scrubs, set scrub.every to off")
}

pub(super) fn long_interval(text: &str) -> Result<Option<Duration>, &'static str> {
    const DAY: u64 = 24 * 60 * 60;
    match values::scaled(text, &[("s", 1), ("m", 60), ("h", 60 * 60), ("d", DAY)], 0) {
        Some(seconds @ 1..) if seconds <= 365 * DAY => Ok(Some(Duration::from_secs(seconds))),
        _ if text == "off" => Ok(None),
        _ => Err("expected off, or a duration from 1s to 365d: a whole number of s, m, h or d"),
    }
}
