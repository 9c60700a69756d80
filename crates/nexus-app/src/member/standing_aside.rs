//! Makes a member stand aside while it cannot read or write the bucket and others can. It is then not
//! ready, and leads only the zones that no other member can.
//!
//! The others test the bucket when they are asked, so an outage of the bucket itself moves nothing.

use std::sync::Arc;

use futures::future::join_all;
use nexus_macros::compile_once;
use nexus_placement::{BUCKET_SETTING, NodeId};

use super::MemberZones;
use super::health_call::HealthCall;

/// The numbers of tests in a row after which a member stands aside, and after which it returns.
const TESTS_TO_LEAVE: u8 = 2;
const TESTS_TO_RETURN: u8 = 3;

#[derive(Default)]
pub(super) struct Standing {
    is_aside: bool,
    /// How many of the latest tests have all spoken for a change.
    streak: u8,
}

impl Standing {
    /// Counts a test, and returns whether it has changed the state.
    fn note(&mut self, should_be_aside: bool) -> bool {
        self.streak = if should_be_aside == self.is_aside {
            0
        } else {
            self.streak + 1
        };
        let changes = self.streak
            == if self.is_aside {
                TESTS_TO_RETURN
            } else {
                TESTS_TO_LEAVE
            };
        if changes {
            (self.is_aside, self.streak) = (should_be_aside, 0);
        }
        changes
    }
}

impl MemberZones {
    /// Returns whether this member cannot use the bucket although others can.
    #[must_use]
    pub fn stands_aside(&self) -> bool {
        self.standing.lock().is_aside
    }

    /// Acts on the result of a periodic test of the bucket.
    #[compile_once]
    pub(crate) async fn note_bucket(self: &Arc<Self>, is_reached: bool) {
        let mut successors = match is_reached {
            true => Vec::new(),
            false => self.successors().await,
        };
        let has_changed = self.standing.lock().note(!successors.is_empty());
        match (has_changed, self.stands_aside()) {
            (true, true) => tracing::warn!(
                "this member cannot use the bucket, and hands its zones to those that can"
            ),
            (true, false) => tracing::info!("this member takes zones again"),
            (false, true) => {}
            (false, false) => successors.clear(),
        }
        self.cluster.yield_root_to(&successors).await;
    }

    async fn successors(self: &Arc<Self>) -> Vec<NodeId> {
        let mut others = Vec::from_iter(self.cluster.members().iter().map(|it| it.id));
        others.retain(|id| *id != self.id);
        // Once the others have the zones, their own uploads show whether they can write.
        let tests_writes = !self.stands_aside();
        let ask = |id| {
            let bucket = self.bucket().to_owned();
            self.ask_about_health::<bool>(
                id,
                HealthCall::CanTakeOver {
                    bucket,
                    tests_writes,
                },
            )
        };
        let asking = Vec::from_iter(others.iter().copied().map(ask));
        let answers = join_all(asking).await;
        let able = others
            .into_iter()
            .zip(answers)
            .filter(|it| matches!(it.1, Ok(true)));
        able.map(|(id, _)| id).collect()
    }

    pub(super) async fn can_take_over(&self, bucket: &str, tests_writes: bool) -> bool {
        let may_lead = self
            .own_entry()
            .is_some_and(|it| !it.is_witness && !it.is_leaving);
        let condition = self.cluster.condition();
        let is_fit =
            !(self.is_drained() || condition.is_stalled || condition.spare_bytes == Some(0));
        may_lead && is_fit && self.bucket() == bucket && self.open.test_stores(tests_writes).await
    }

    fn bucket(&self) -> &str {
        self.profile
            .settings
            .get(BUCKET_SETTING)
            .map_or("", String::as_str)
    }
}
