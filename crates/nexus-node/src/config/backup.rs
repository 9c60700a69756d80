//! The settings of scheduled backups.

use std::time::Duration;

use nexus_kernel::Result;

use super::values::{self, Parsed};
use super::{RawConfig, set};

#[derive(Clone, Copy, Debug)]
pub(crate) struct BackupConfig {
    /// None if they are off.
    pub every: Option<Duration>,
    pub keep: usize,
}

impl BackupConfig {
    pub(super) fn read(raw: &RawConfig) -> Result<Self> {
        Ok(Self {
            every: raw.read(&set::BACKUP_EVERY, every)?,
            keep: raw.read(&set::BACKUP_KEEP, values::some)?,
        })
    }
}

fn every(text: &str) -> Parsed<Option<Duration>> {
    match text {
        "off" => Ok(None),
        _ => values::interval(text)
            .map(Some)
            .or(Err("write off, or a time from 1s to 24h like 5m")),
    }
}
