//! The coordinator's loop, which replaces failed leaders and starts moves at a bounded rate.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::Result;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep, timeout};

use super::Coordinator;
use super::heartbeats::HEARTBEAT;
use super::steps::Progress;
use crate::nodes::NodeId;
use crate::planner::{Health, Node, Step, Zone};
use crate::table::{Changes, Table};

/// How many zones may be changing their replicas, and their leader, at once.
const COPIES_MAX: usize = 4;
const HANDOVERS_MAX: usize = 32;
/// The balancer starts at most this many moves in each interval.
const BALANCING_MOVES_MAX: usize = 4;
const BALANCE_EVERY: Duration = Duration::from_secs(1);
/// The interval between rounds while no zone is open and nothing changes.
const IDLE_ROUND: Duration = Duration::from_secs(60);
/// In a large cluster, the interval of the balancer is this multiple of the time that it takes.
const REST: u32 = 20;

impl Coordinator {
    /// Sends heartbeats and moves zones, until the future is dropped.
    #[nexus_macros::compile_once]
    pub async fn run(self: Arc<Self>) -> Infallible {
        let (mut tasks, mut seen, mut balanced) = (JoinSet::new(), None, Instant::now());
        let mut has_news = true;
        loop {
            while let Some(ended) = tasks.try_join_next() {
                if let Err(Ok(panic)) = ended.map_err(JoinError::try_into_panic) {
                    std::panic::resume_unwind(panic);
                }
            }
            let mut nodes = self.node_states();
            for (id, node) in &mut nodes {
                node.spare_bytes = node.spare_bytes.min(1);
                if self.add_contact(*id) {
                    tasks.spawn(Arc::clone(&self).keep_contact(*id));
                }
            }
            let state = Some((self.table.borrow().version, nodes));
            has_news |= seen != state;
            let is_idle =
                !has_news && self.measured.lock().len() <= 1 && self.progress.lock().is_empty();
            let balances = balanced.elapsed() >= if is_idle { IDLE_ROUND } else { BALANCE_EVERY };
            if has_news || balances {
                seen = state;
                if let Err(error) = self.replace_leaders().await {
                    tracing::warn!(%error, "cannot change the placement of zones; will retry");
                    seen = None;
                }
                let begun = Instant::now();
                for (id, epoch, step) in self.plan(balances) {
                    tasks.spawn(self.start(id, epoch, step));
                }
                let rest = begun.elapsed() * REST;
                if balances {
                    balanced = begun + rest.saturating_sub(BALANCE_EVERY);
                }
                sleep(HEARTBEAT.min(rest / 2)).await;
            }
            has_news = timeout(HEARTBEAT, self.stirred.notified()).await.is_ok();
        }
    }

    /// Gives new leaders to the zones that need no handover, in one commit.
    async fn replace_leaders(self: &Arc<Self>) -> Result<()> {
        let is_ready = |node: &Node| node.is_up() && !node.member.is_joining;
        let begins = match self.nodes.is_placed() {
            true => self.table.borrow().entries().any(|it| !it.at.is_placed()),
            false if self.node_states().values().all(is_ready) => true,
            false => return Ok(()),
        };
        if begins {
            self.begin_placement().await?;
        }
        self.change(|table| self.failovers(table)).await?;
        self.change(|table| self.without_stale_pins(table)).await
    }

    /// Takes former members out of the pins.
    fn without_stale_pins(&self, table: &Table) -> Changes {
        let members = self.nodes.members();
        let stays = |id: &NodeId| members.is_empty() || members.iter().any(|it| it.id == *id);
        let stale = table.entries().filter(|it| !it.at.pinned.iter().all(stays));
        let corrected = stale.cloned().map(|mut entry| {
            entry.at.pinned.retain(stays);
            (entry.zone.id.clone(), Some(entry))
        });
        corrected.collect()
    }

    fn failovers(&self, table: &Table) -> Changes {
        let ((mut planner, zones), mut changes) = (self.survey(table), Changes::new());
        for zone in zones.iter().filter(|it| !it.entry.zone.unfinished) {
            let leader = planner.nodes.get(&zone.entry.at.leader);
            if (leader.is_none_or(|it| it.health == Health::Down) || zone.entry.at.closed.is_some())
                && let Some(successor) = planner.successor(zone)
            {
                let mut entry = zone.entry.clone();
                self.set_leader(&mut entry.at, successor);
                changes.insert(entry.zone.id.clone(), Some(entry));
            }
        }
        if !changes.is_empty() {
            tracing::info!(zones = changes.len(), "giving zones a new leader");
        }
        changes
    }

    /// Returns the steps to start now, each with the id and the epoch of its zone.
    fn plan(&self, balances: bool) -> Vec<(String, u64, Step)> {
        let table = self.table.borrow();
        self.measured.lock().retain(|id, _| {
            id.is_empty() || table.get(id).is_some_and(|it| it.at.closed.is_none())
        });
        let (mut planner, mut zones) = self.survey(&table);
        zones.retain(|it| it.entry.at.is_placed() && !it.entry.zone.unfinished);
        let mut progress = self.progress.lock();
        progress.retain(|id, it| !it.can_be_forgotten() && table.get(id).is_some());
        let failures = |it: &Zone<'_>| {
            progress
                .get(&it.entry.zone.id)
                .map_or(0, Progress::failures)
        };
        zones.sort_by_cached_key(|it| {
            (
                failures(it),
                it.called_to.is_none(),
                it.entry.at.goal.is_empty(),
            )
        });
        let running = |is: fn(&Progress) -> bool| progress.values().filter(|it| is(it)).count();
        let (mut copies, mut handovers) = (
            running(Progress::is_copying),
            running(Progress::is_handing_over),
        );
        let is_known = planner.knows_all_nodes();
        let (mut steps, mut settled, mut lacking) = (Vec::new(), Vec::new(), 0);
        for zone in zones {
            let (at, recent) = (&zone.entry.at, progress.get(&zone.entry.zone.id));
            let urgent = planner.successor(&zone).map(Step::lead);
            let is_urgent = urgent.is_some();
            let Some(step) = urgent.or_else(|| is_known.then(|| planner.next_step(&zone))?) else {
                settled.extend(
                    (recent.is_none_or(Progress::has_rested) && planner.is_free(&zone))
                        .then_some(zone),
                );
                continue;
            };
            // A leader that must go does not wait for a copy, which its successor continues.
            let may_start =
                recent.is_none_or(|it| it.allows(&step) || is_urgent && !it.is_handing_over());
            // A zone that cannot be copied must not keep new members out, or delay other zones.
            let has_failed = failures(&zone) > 0;
            lacking += usize::from(at.replicas.len() < planner.replicas.wanted(at) && !has_failed);
            let (count, most) = match step {
                Step::Lead { .. } => (&mut handovers, HANDOVERS_MAX),
                Step::Replicate { .. } if has_failed => (&mut copies, COPIES_MAX / 2),
                Step::Replicate { .. } => (&mut copies, COPIES_MAX),
            };
            if may_start && *count < most {
                *count += 1;
                steps.push((zone.entry, step));
            }
        }
        if is_known {
            let up = planner.nodes.values().filter(|it| it.is_up());
            self.nodes
                .note_lacking(lacking, up.map(|it| it.member.id).collect());
        }
        for _ in (copies + handovers..BALANCING_MOVES_MAX).filter(|_| balances && is_known) {
            let Some((index, step)) = planner.balance(&settled) else {
                break;
            };
            steps.push((settled.swap_remove(index).entry, step));
        }
        steps
            .into_iter()
            .map(|(it, step)| (it.zone.id.clone(), it.at.epoch, step))
            .collect()
    }
}
