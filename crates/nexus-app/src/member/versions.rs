//! Finds out whether all members run a version that has a feature.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use nexus_federation::Feature;
use nexus_kernel::{Error, Kind};
use nexus_placement::NodeId;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::MemberZones;

/// How long the members have to say whether they have been upgraded.
const PROBE_WITHIN: Duration = Duration::from_secs(2);
/// A member that did not answer is not asked for this multiple of the time that the attempt took, so
/// that it delays few requests.
const PAUSE_FACTOR: u32 = 15;

#[derive(Default)]
pub(super) struct Versions(Mutex<HashMap<(NodeId, Feature), Known>>);

enum Known {
    Upgraded,
    Unreachable { ask_at: Instant },
}

impl MemberZones {
    /// Returns whether a running member has a version without the feature.
    #[nexus_macros::compile_once]
    pub(crate) async fn has_older_member(self: &Arc<Self>, feature: Feature) -> bool {
        let mut probes = Vec::new();
        for member in self.cluster.members() {
            let is_due = match self.versions.0.lock().get(&(member.id, feature)) {
                Some(Known::Upgraded) => false,
                Some(Known::Unreachable { ask_at }) => *ask_at <= Instant::now(),
                None => !member.is_witness,
            };
            if is_due {
                probes.push(self.is_older(member.id, feature));
            }
        }
        join_all(probes).await.contains(&true)
    }

    /// Returns the addresses of the members that were asked about the feature, and have never answered.
    pub(crate) fn unchecked_members(&self, feature: Feature) -> Vec<String> {
        let mut members = self.cluster.members();
        let known = self.versions.0.lock();
        members.retain(|it| {
            matches!(
                known.get(&(it.id, feature)),
                Some(Known::Unreachable { .. })
            )
        });
        members.into_iter().map(|it| it.address).collect()
    }

    async fn is_older(self: &Arc<Self>, node: NodeId, feature: Feature) -> bool {
        let begun = Instant::now();
        let known = match timeout(PROBE_WITHIN, self.probe(node, feature)).await {
            Ok(Ok(())) => Known::Upgraded,
            Ok(Err(error)) if is_from_older(&error) => return true,
            _ => Known::Unreachable {
                ask_at: begun + begun.elapsed() * PAUSE_FACTOR,
            },
        };
        self.versions.0.lock().insert((node, feature), known);
        false
    }
}

/// An older version refuses the connection, or cannot read the call.
pub(super) fn is_from_older(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unsupported | Kind::Corrupt)
}
