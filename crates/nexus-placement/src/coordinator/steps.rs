//! Carries out one step of a move. A step changes the table only if the zone still has the epoch at
//! which the step was planned, so a failover cancels it.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};
use tokio::time::{Instant, timeout};

use super::Coordinator;
use crate::nodes::{NodeId, Order, shown};
use crate::planner::{Replicas, Step};
use crate::table::Assignment;

/// How long a leader may take to release a zone.
pub(super) const RELEASE_WITHIN: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// How long the balancer leaves a zone alone after a step.
const REST: Duration = Duration::from_secs(20);
/// Both times double with each failure or refusal, up to this many times.
const RETRY_DOUBLINGS_MAX: u32 = 5;
const REST_DOUBLINGS_MAX: u32 = 7;

/// The latest step of one zone.
#[derive(Clone)]
pub(super) struct Progress {
    step: Step,
    outcome: Arc<OnceLock<(Instant, Result<()>)>>,
    /// How many steps have failed directly before this one.
    failures: u32,
    /// How often the zone's leader has declined to release it, since one last did.
    refusals: u32,
}

impl Progress {
    pub(super) fn is_copying(&self) -> bool {
        self.outcome.get().is_none() && matches!(self.step, Step::Replicate { .. })
    }

    pub(super) fn is_handing_over(&self) -> bool {
        self.outcome.get().is_none() && matches!(self.step, Step::Lead { .. })
    }

    fn then(&self, step: Step) -> Self {
        let (failures, refusals) = (self.failures(), self.refusals());
        Self {
            step,
            outcome: Arc::default(),
            failures,
            refusals,
        }
    }

    pub(super) fn failures(&self) -> u32 {
        match (self.outcome.get(), self.failure()) {
            (None, _) => self.failures,
            (_, Some(_)) => self.failures + 1,
            (_, None) => 0,
        }
    }

    fn refusals(&self) -> u32 {
        match (&self.step, self.outcome.get()) {
            (Step::Lead { .. }, Some((_, Ok(())))) => 0,
            (Step::Lead { .. }, Some(_)) => self.refusals + 1,
            _ => self.refusals,
        }
    }

    fn has_lasted(&self, time: Duration, doublings: u32) -> bool {
        self.outcome
            .get()
            .is_some_and(|(ended, _)| ended.elapsed() >= time * (1 << doublings))
    }

    /// Returns whether an optional step may start.
    pub(super) fn has_rested(&self) -> bool {
        self.has_lasted(REST, self.refusals().min(REST_DOUBLINGS_MAX))
    }

    pub(super) fn can_be_forgotten(&self) -> bool {
        let count = self.refusals().max(self.failures().min(2));
        self.has_lasted(REST, (2 * count).min(REST_DOUBLINGS_MAX + 1))
    }

    pub(super) fn allows(&self, next: &Step) -> bool {
        let is_declined = matches!(self.outcome.get(), Some((_, Err(_))));
        match (self.failures(), next) {
            (
                0,
                Step::Lead {
                    is_optional: true, ..
                },
            ) if is_declined => self.has_rested(),
            (0, _) => self.outcome.get().is_some(),
            (failures, _) => self.has_lasted(RETRY_AFTER, (failures - 1).min(RETRY_DOUBLINGS_MAX)),
        }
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
        let (this, mut all) = (Arc::clone(self), self.progress.lock());
        let progress = match all.get(&id) {
            Some(before) => before.then(step),
            None => Progress {
                step,
                outcome: Arc::default(),
                failures: 0,
                refusals: 0,
            },
        };
        all.insert(id.clone(), progress.clone());
        async move {
            let outcome = match progress.step {
                Step::Lead { to, is_optional } => this.hand_over(&id, epoch, to, is_optional).await,
                Step::Replicate { voters, goal } => this.replicate(&id, epoch, voters, goal).await,
            };
            if let Err(error) = &outcome {
                tracing::info!(zone = id, %error, "a zone cannot move now");
                let gives_up = |at: &mut Assignment| {
                    at.goal.clear();
                    // The node has refused to recover the zone, and has changed nothing.
                    if at.is_recovering && at.epoch == epoch + 1 && error.kind() == Kind::Conflict {
                        at.settle_on(at.holders.clone());
                    }
                    true
                };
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
