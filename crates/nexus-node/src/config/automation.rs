//! What workflows, webhooks, exporters and hooks may reach.

use std::path::PathBuf;

use nexus_kernel::Result;

use super::{RawConfig, settings as set, values};
use crate::drivers::automation::AllowedHosts;

#[derive(Clone, Debug)]
pub(crate) struct AutomationConfig {
    pub hosts: AllowedHosts,
    /// Each as `scheme://host:port`.
    pub brokers: Vec<String>,
    pub programs: Option<PathBuf>,
}

impl AutomationConfig {
    pub(super) fn read(raw: &RawConfig) -> Result<Self> {
        Ok(Self {
            hosts: raw.read(&set::OUTBOUND_HOSTS, str::parse)?,
            brokers: raw.read(&set::OUTBOUND_BROKERS, values::words)?,
            programs: raw.read(&set::HOOKS_PROGRAMS, values::maybe_path)?,
        })
    }
}
