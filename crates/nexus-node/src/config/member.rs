//! The settings of a cluster's member.

use std::collections::BTreeMap;
use std::time::Duration;

use nexus_api::ROOT_ZONE;
use nexus_kernel::Result;

use super::values::{self, Parsed};
use super::{RawConfig, set};

/// How a member of a cluster serves.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MemberConfig {
    /// Whether it answers reads while it does not lead.
    pub follower_reads: bool,
    /// Whether it trusts its clock to know that it still leads.
    pub lease_reads: bool,
    /// After how long it closes a zone that nobody uses.
    pub zone_idle: Duration,
    /// By the names of zones; under an empty one, of all others.
    on_all: BTreeMap<String, bool>,
}

impl MemberConfig {
    pub(super) fn read(raw: &RawConfig) -> Result<Self> {
        Ok(Self {
            follower_reads: raw.read(&set::CLUSTER_FOLLOWER_READS, values::boolean)?,
            lease_reads: raw.read(&set::CLUSTER_LEASE_READS, values::boolean)?,
            zone_idle: raw.read(&set::CLUSTER_ZONE_IDLE, values::interval)?,
            on_all: raw.read(&set::CLUSTER_COPIES, copies)?,
        })
    }

    pub(crate) fn zones_with_own_copies(&self) -> Vec<String> {
        let is_other = |zone: &&String| !["", ROOT_ZONE].contains(&zone.as_str());
        self.on_all.keys().filter(is_other).cloned().collect()
    }

    /// Whether a content of this zone has to be on all members before it is acknowledged.
    #[must_use]
    pub fn waits_for_all(&self, zone: &str) -> bool {
        self.on_all.get(zone).or(self.on_all.get("")) == Some(&true)
    }
}

fn copies(text: &str) -> Parsed<BTreeMap<String, bool>> {
    let rules = text.split(',').filter(|rule| !rule.trim().is_empty());
    let read = |rule: &str| {
        let (zone, copies) = rule.split_once('=').unwrap_or(("", rule));
        let on_all = match &*copies.trim().to_lowercase() {
            "all" => true,
            "quorum" => false,
            "local" => {
                return Err(
                    "a cluster acknowledges nothing that one node alone has; say quorum or all",
                );
            }
            _ => return Err("say quorum or all, also for a zone, as in quorum,legal=all"),
        };
        Ok((zone.trim().to_owned(), on_all))
    };
    let rules: Vec<_> = rules.map(read).collect::<Parsed<_>>()?;
    let (count, by_zone) = (rules.len(), BTreeMap::from_iter(rules));
    (by_zone.len() == count)
        .then_some(by_zone)
        .ok_or("say it once for each zone, and once for all others")
}
