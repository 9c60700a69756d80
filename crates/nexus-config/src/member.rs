//! Parses the `cluster.*` settings of a cluster member.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use nexus_api::ROOT_ZONE;
use nexus_kernel::{Error, Result};

use super::values::{self, Parsed};
use super::{Config, RawConfig, set};

/// The shortest election timeout, which is the default, and the longest.
const ELECTION_TIMEOUT_MIN: Duration = Duration::from_millis(500);
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_secs(5);

/// The settings of a cluster member.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MemberConfig {
    /// Whether the member serves reads while it is a follower.
    pub follower_reads: bool,
    /// Whether a leader relies on a clock-based lease to serve reads without confirming its
    /// leadership.
    pub lease_reads: bool,
    /// How long the member waits for a silent Raft leader before it starts an election.
    pub election_timeout: Duration,
    /// How long a zone may be idle before the member closes it.
    pub zone_idle: Duration,
    /// How many members store each zone, or `None` for the default.
    pub replicas: Option<usize>,
    /// The member's failure domain, which may be empty.
    pub domain: String,
    /// How long a member may be away before its replicas are replaced.
    pub replace_after: Duration,
    /// The address at which other nodes on the same database reach this one.
    pub address: Option<String>,
    /// The first address at which other sites reach this node's replicas.
    pub sites_address: Option<String>,
    /// Whether writes wait for all members, by zone name. The empty name holds the default for
    /// other zones.
    on_all: BTreeMap<String, bool>,
}

impl MemberConfig {
    pub(super) fn read(raw: &RawConfig) -> Result<Self> {
        Ok(Self {
            follower_reads: raw.read(&set::CLUSTER_FOLLOWER_READS, values::boolean)?,
            lease_reads: raw.read(&set::CLUSTER_LEASE_READS, values::boolean)?,
            election_timeout: raw.read(&set::CLUSTER_ELECTION_TIMEOUT, election_timeout)?,
            zone_idle: raw.read(&set::CLUSTER_ZONE_IDLE, values::interval)?,
            replicas: raw.read(&set::CLUSTER_REPLICAS, replicas)?,
            domain: raw.read(&set::CLUSTER_DOMAIN, word)?,
            replace_after: raw.read(&set::CLUSTER_REPLACE_AFTER, values::interval)?,
            address: raw.read(&set::CLUSTER_ADDRESS, address)?,
            sites_address: raw.read(&set::SITES_ADDRESS, address)?,
            on_all: raw.read(&set::CLUSTER_COPIES, copies)?,
        })
    }

    pub fn zones_with_own_copies(&self) -> Vec<String> {
        let is_other = |zone: &&String| !["", ROOT_ZONE].contains(&zone.as_str());
        self.on_all.keys().filter(is_other).cloned().collect()
    }

    /// Returns whether file contents in `zone` must be stored on all members before a write is
    /// acknowledged.
    #[must_use]
    pub fn waits_for_all(&self, zone: &str) -> bool {
        self.on_all.get(zone).or(self.on_all.get("")) == Some(&true)
    }
}

impl Config {
    /// Refuses the settings that do not apply to the kind of cluster that the metastore implies.
    pub fn check_member(&self, is_database: bool) -> Result<()> {
        let (setting, message) = match &self.member.address {
            Some(_) if !is_database => (
                "cluster.address",
                "this setting is for nodes on a PostgreSQL metastore; a Raft member gets its address from \
                 `nexus-node cluster init` or `join`",
            ),
            Some(address) if address.parse() == Ok(self.listen) => (
                "cluster.address",
                "clients use this address, which is that of `listen`; choose another port, such as 2027",
            ),
            Some(_) if self.mount.is_some() => (
                "mount.directory",
                "a cluster member supports no mount of its own; remove this setting, and use `nexus mount`",
            ),
            _ if is_database && self.member.replicas.is_some() => (
                "cluster.replicas",
                "zones in PostgreSQL have no replicas of their own; remove this setting, and replicate the database",
            ),
            _ if is_database && self.member.election_timeout != ELECTION_TIMEOUT_MIN => (
                "cluster.election_timeout",
                "nodes on a PostgreSQL metastore hold no Raft elections; remove this setting",
            ),
            _ => return Ok(()),
        };
        Err(Error::invalid(message).with("setting", setting))
    }
}

fn election_timeout(text: &str) -> Parsed<Duration> {
    let time = values::duration(text).ok();
    time.filter(|time| (ELECTION_TIMEOUT_MIN..=ELECTION_TIMEOUT_MAX).contains(time))
        .ok_or("expected a duration from 500ms to 5s: a whole number of ms or s")
}

fn replicas(text: &str) -> Parsed<Option<usize>> {
    match text.parse() {
        Ok(count @ 1..=9) => Ok(Some(count)),
        _ if text.eq_ignore_ascii_case("auto") => Ok(None),
        _ => Err("expected auto, or a whole number from 1 to 9"),
    }
}

fn address(text: &str) -> Parsed<Option<String>> {
    let (host, port) = text.rsplit_once(':').unwrap_or_default();
    let is_reachable = match text.parse::<SocketAddr>() {
        Ok(address) => !address.ip().is_unspecified(),
        // A host without letters is a mistyped IP address, not a name.
        Err(_) => {
            host.contains(|c: char| c.is_ascii_alphabetic())
                && host
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        }
    };
    match port.parse::<u16>() {
        Ok(1..) if is_reachable => word(text).map(Some),
        _ if text.is_empty() => Ok(None),
        _ => {
            Err("expected the HOST:PORT at which other nodes reach this one, such as 10.0.0.1:2027")
        }
    }
}

fn word(text: &str) -> Parsed<String> {
    let is_word =
        text.len() <= 300 && !text.contains(|c: char| c.is_whitespace() || c.is_control());
    is_word
        .then(|| text.to_owned())
        .ok_or("expected at most 300 characters without spaces")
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
                    "a cluster never acknowledges data that only one member has; use \
                     quorum or all",
                );
            }
            _ => return Err("expected quorum or all, optionally per zone, as in quorum,legal=all"),
        };
        Ok((zone.trim().to_owned(), on_all))
    };
    let rules: Vec<_> = rules.map(read).collect::<Parsed<_>>()?;
    let (count, by_zone) = (rules.len(), BTreeMap::from_iter(rules));
    (by_zone.len() == count)
        .then_some(by_zone)
        .ok_or("give at most one value for each zone, and one default")
}
