//! The problems of a cluster: those that each member finds in itself, and those that only others can see.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use nexus_api::time::nanos;
use nexus_api::{Component, HealthProblem};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_placement::{Member, NodeId, Replicas};
use tokio::time::Instant;

use super::MemberZones;
use super::health_call::HealthCall;
use super::versions::is_from_older;
use crate::zones::Owner;

const CLOCKS_APART_MAX: Duration = Duration::from_secs(1);
/// A link is tested with this many calls, or with as many as begin within the time.
const PINGS: usize = 40;
const PING_FOR: Duration = Duration::from_secs(3);
/// The least time after which TCP repeats a lost packet.
const RETRANSMISSION: Duration = Duration::from_millis(200);
/// A link is bad if more calls than this took that much longer than the fastest.
const DELAYED_MAX: usize = 4;

impl MemberZones {
    #[compile_once]
    pub(super) async fn answer_about_health(self: &Arc<Self>, call: HealthCall) -> Bytes {
        let answer = match call {
            HealthCall::Time => serde_json::to_vec(&self.clock.now().0),
            HealthCall::Problems { check, links } => {
                serde_json::to_vec(&self.own_problems(check, links).await)
            }
            HealthCall::CanTakeOver {
                bucket,
                tests_writes,
            } => serde_json::to_vec(&self.can_take_over(&bucket, tests_writes).await),
        };
        answer.expect("it is plain data").into()
    }

    /// Returns what is to blame when this member cannot serve or forward a request.
    #[must_use]
    pub fn failed_component(&self) -> Component {
        match (self.cluster.condition().is_stalled, self.policy.replicas) {
            (true, Replicas::InDatabase) => Component::Database,
            (true, _) => Component::Disk,
            (false, _) => Component::Cluster,
        }
    }

    /// Adds what the driver of the cluster knows to the problems of this member, and names it in all.
    pub(crate) fn add_own_problems(&self, all: &mut Vec<HealthProblem>) {
        let (condition, failed) = (self.cluster.condition(), self.failed_component());
        let is_disk_named = all.iter().any(|it| it.concerns(Component::Disk));
        let mut add =
            |component, problem, fix| all.push(HealthProblem::new(component, problem, fix));
        match failed {
            Component::Database => add(
                failed,
                "The database does not answer.",
                "check its server and the network",
            ),
            Component::Disk => add(
                failed,
                "The disk does not complete writes.",
                "check the disk, or replace the member",
            ),
            _ if self.cluster.leader().is_none() => add(
                failed,
                "No leader can be reached.",
                "start the other members, and check the network",
            ),
            _ => {}
        }
        if condition.spare_bytes == Some(0) && !is_disk_named {
            add(
                Component::Disk,
                "The disk is too full for changes.",
                "free some space",
            );
        }
        if !condition.damaged.is_empty() {
            add(
                Component::Data,
                "A damaged replica is being rebuilt.",
                "check the disk; `nexus cluster status` names the zones",
            );
        }
        let own = self.own_entry().map(|it| it.address);
        for problem in all {
            problem.node.clone_from(&own);
        }
    }

    pub(super) fn own_entry(&self) -> Option<Member> {
        self.cluster
            .members()
            .into_iter()
            .find(|it| it.id == self.id)
    }

    /// Returns the other members that are not known to be down, if this one leads the root zone.
    fn running_followers(&self) -> Vec<Member> {
        let mut members = self
            .coordinator()
            .map(|it| it.running())
            .unwrap_or_default();
        members.retain(|it| it.id != self.id);
        members
    }

    /// Returns the problems of the cluster as a whole, if this member leads the root zone.
    #[compile_once]
    pub(crate) async fn cluster_problems(self: &Arc<Self>) -> Vec<HealthProblem> {
        let mut all = self
            .coordinator()
            .map(|it| it.problems())
            .unwrap_or_default();
        let clocks = Vec::from_iter(
            self.running_followers()
                .into_iter()
                .map(|it| self.compare_clock(it)),
        );
        all.extend(join_all(clocks).await.into_iter().flatten());
        all
    }

    /// Asks every member for its problems. Call this on the leader of the root zone.
    #[compile_once]
    pub(crate) async fn problems_of_all(self: &Arc<Self>, check: bool) -> Vec<HealthProblem> {
        let others = self.running_followers();
        let links = Vec::from_iter(others.iter().map(|it| it.id).filter(|_| check));
        let mut asking = Vec::new();
        for (place, member) in others.iter().enumerate() {
            // Each link is tested from one of its ends.
            let links = links.iter().copied().take(place).collect();
            asking.push(self.ask_about_health::<Vec<HealthProblem>>(
                member.id,
                HealthCall::Problems { check, links },
            ));
        }
        let (mut all, answers) = tokio::join!(self.own_problems(check, links), join_all(asking));
        for (member, answer) in others.into_iter().zip(answers) {
            all.extend(answer.unwrap_or_else(|error| vec![unexamined(member, &error)]));
        }
        all
    }

    /// Returns the problems of this member, and of its `links` to others.
    #[compile_once]
    async fn own_problems(self: &Arc<Self>, check: bool, links: Vec<NodeId>) -> Vec<HealthProblem> {
        let (owner, mut others) = (Owner::Member(Arc::clone(self)), self.cluster.members());
        others.retain(|it| links.contains(&it.id));
        let tests = Vec::from_iter(others.into_iter().map(|it| self.test_link(it)));
        let (mut all, of_links) = tokio::join!(owner.problems(check), join_all(tests));
        all.extend(of_links.into_iter().flatten());
        all
    }

    async fn time_at(self: &Arc<Self>, node: NodeId) -> Result<Timestamp> {
        self.ask_about_health(node, HealthCall::Time)
            .await
            .map(Timestamp)
    }

    async fn compare_clock(self: &Arc<Self>, other: Member) -> Option<HealthProblem> {
        let before = self.clock.now().0;
        let theirs = self.time_at(other.id).await.ok()?.0;
        let apart = before
            .saturating_sub(theirs)
            .max(theirs.saturating_sub(self.clock.now().0));
        (apart > nanos(CLOCKS_APART_MAX)).then_some(())?;
        let (own, other, seconds) = (self.own_entry()?.address, other.address, apart as f64 / 1e9);
        Some(HealthProblem::new(
            Component::Clock,
            format!("The clocks of {own} and {other} are {seconds:.1} seconds apart."),
            "synchronise the clocks of all members, for example with NTP",
        ))
    }

    async fn test_link(self: &Arc<Self>, other: Member) -> Option<HealthProblem> {
        let state = match self.count_delayed_calls(other.id).await {
            Ok(0..=DELAYED_MAX) => return None,
            Ok(_) => "loses packets, or one of them is overloaded",
            Err(error) if is_from_older(&error) => return None,
            Err(_) => "is down",
        };
        Some(HealthProblem::new(
            Component::Cluster,
            format!(
                "The link between {} and {} {state}.",
                self.own_entry()?.address,
                other.address
            ),
            "check both machines, and the network between them",
        ))
    }

    async fn count_delayed_calls(self: &Arc<Self>, node: NodeId) -> Result<usize> {
        let (begun, mut times) = (Instant::now(), Vec::new());
        while times.len() < PINGS && begun.elapsed() < PING_FOR {
            let sent = Instant::now();
            self.time_at(node).await?;
            times.push(sent.elapsed());
        }
        let late = times.iter().min().copied().unwrap_or_default() + RETRANSMISSION;
        Ok(times.iter().filter(|it| **it >= late).count())
    }
}

fn unexamined(member: Member, error: &Error) -> HealthProblem {
    let (problem, fix) = match is_from_older(error) {
        true => (
            "It runs an earlier release, which reports no problems.",
            "upgrade it",
        ),
        false => ("It does not answer.", "check its process and its network"),
    };
    let mut problem = HealthProblem::new(Component::Cluster, problem, fix);
    problem.node = Some(member.address);
    problem
}
