//! Carries out one step of a move. A step changes the table only if the zone still has the epoch at
//! which the step was planned, so a failover cancels it.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nexus_kernel::{Error, Result};
use tokio::time::{Instant, timeout};

use super::Coordinator;
use crate::nodes::{NodeId, Order, shown};
use crate::planner::{Replicas, Step};
use crate::table::Assignment;

/// How long a leader may take to release a zone.
pub(super) const RELEASE_WITHIN: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// How long the balancer leaves a zone alone after a step, and how long a leader that declined to
/// release a zone is not asked again.
const REST: Duration = Duration::from_secs(20);

/// The latest step of one zone.
#[derive(Clone)]
pub(super) struct Progress {
    step: Step,
    outcome: Arc<OnceLock<(Instant, Result<()>)>>,
}

impl Progress {
    pub(super) fn is_copying(&self) -> bool {
        self.outcome.get().is_none() && matches!(self.step, Step::Replicate { .. })
    }

    pub(super) fn is_handing_over(&self) -> bool {
        self.outcome.get().is_none() && matches!(self.step, Step::Lead { .. })
    }

    pub(super) fn is_recent(&self) -> bool {
        self.outcome
            .get()
            .is_none_or(|(ended, _)| ended.elapsed() < REST)
    }

    pub(super) fn allows_next(&self) -> bool {
        self.outcome.get().is_some_and(|(ended, outcome)| {
            outcome.is_ok() || self.failure().is_some() && ended.elapsed() >= RETRY_AFTER
        })
    }

    /// Returns why the step failed, unless it was optional.
    pub(super) fn failure(&self) -> Option<&Error> {
        let is_optional = matches!(
            self.step,
            Step::Lead {
                is_optional: true,
                ..
            }
        );
        self.outcome
            .get()?
            .1
            .as_ref()
            .err()
            .filter(|_| !is_optional)
    }
}

impl Coordinator {
    pub(super) fn is_handing_over(&self, id: &str) -> bool {
        self.progress
            .lock()
            .get(id)
            .is_some_and(Progress::is_handing_over)
    }

    /// Marks a step as running, and returns the future that carries it out.
    pub(super) fn start(
        self: &Arc<Self>,
        id: String,
        epoch: u64,
        step: Step,
    ) -> impl Future<Output = ()> + use<> {
        let (this, progress) = (
            Arc::clone(self),
            Progress {
                step,
                outcome: Arc::default(),
            },
        );
        self.progress.lock().insert(id.clone(), progress.clone());
        async move {
            let outcome = match progress.step {
                Step::Lead { to, is_optional } => this.hand_over(&id, epoch, to, is_optional).await,
                Step::Replicate { voters, goal } => this.replicate(&id, epoch, voters, goal).await,
            };
            if let Err(error) = &outcome {
                tracing::info!(zone = id, %error, "a zone cannot move now");
                let gives_up = |at: &mut Assignment| !std::mem::take(&mut at.goal).is_empty();
                // If this fails too, the goal stays and the step is retried.
                drop(this.edit(&id, gives_up).await);
            }
            progress.outcome.get_or_init(|| (Instant::now(), outcome));
            this.stirred.notify_one();
        }
    }

    pub(super) fn set_leader(&self, at: &mut Assignment, leader: NodeId) {
        at.leader = leader;
        match self.policy.replicas {
            Replicas::InDatabase => at.settle_on([leader].into()),
            _ => at.epoch += 1,
        }
        at.end_reached_goal();
    }

    async fn hand_over(
        self: &Arc<Self>,
        id: &str,
        epoch: u64,
        to: NodeId,
        is_optional: bool,
    ) -> Result<()> {
        let Some(at) = self.edit(id, |at| at.epoch == epoch).await? else {
            return Ok(());
        };
        let release = self.order(
            id,
            &at,
            Order::Release {
                successor: Some(to),
                is_optional,
            },
        );
        match timeout(RELEASE_WITHIN, release).await {
            Ok(Err(error)) if is_optional => return Err(error),
            // The stores fence a leader that has not released the zone.
            _ => {}
        }
        let passes = |at: &mut Assignment| {
            (at.epoch == epoch)
                .then(|| self.set_leader(at, to))
                .is_some()
        };
        if self.edit(id, passes).await?.is_some() {
            tracing::info!(
                zone = id,
                from = shown(at.leader),
                to = shown(to),
                "a zone has a new leader"
            );
        }
        Ok(())
    }

    async fn replicate(
        self: &Arc<Self>,
        id: &str,
        epoch: u64,
        voters: BTreeSet<NodeId>,
        goal: Vec<NodeId>,
    ) -> Result<()> {
        let begins = |at: &mut Assignment| {
            at.holders.extend(&voters);
            at.replicas.retain(|node| voters.contains(node));
            at.goal = goal;
            std::mem::replace(&mut at.epoch, epoch + 1) == epoch
        };
        let Some(at) = self.edit(id, begins).await? else {
            return Ok(());
        };
        let nodes = Vec::from_iter(voters.iter().copied());
        self.until_told(&nodes).await;
        let epoch = at.epoch;
        let order = if at.is_recovering {
            Order::Recover(epoch)
        } else {
            Order::Replicate(epoch, nodes)
        };
        self.order(id, &at, order).await?;
        let nodes = Vec::from_iter(voters.iter().copied().map(shown)).join(",");
        let ends =
            |at: &mut Assignment| (at.epoch == epoch).then(|| at.settle_on(voters)).is_some();
        if self.edit(id, ends).await?.is_some() {
            tracing::info!(zone = id, nodes, "a zone's replicas have changed");
        }
        Ok(())
    }

    /// Sends an order to a zone's leader. Stops waiting, and succeeds, if the zone's epoch changes.
    async fn order(&self, id: &str, at: &Assignment, order: Order) -> Result<()> {
        let mut table = self.table.subscribe();
        tokio::select! {
            done = self.nodes.order(at.leader, id, order) => done,
            _ = table.wait_for(|it| it.get(id).is_none_or(|it| it.at.epoch != at.epoch)) => Ok(()),
        }
    }
}
