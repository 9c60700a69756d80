//! Checks that `nexus doctor` names each lasting fault, and nothing once it is healed.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use rand::seq::SliceRandom;
use serde_json::Value;

use super::{Fault, Nemesis};
use crate::shell::within;
use crate::{enclosure, network};

/// How long doctor may take to notice a change. One run waits up to half a minute for a leader.
const NOTICE_SECONDS: u64 = 90;
/// The checks that the test cluster fails by design.
const SKIPPED: &str = "backup,retention,settings";
/// The exit status of `nexus` when no node listens.
const UNREACHABLE: i32 = 7;

impl Fault {
    /// Returns the check that must report the fault, or `None` if nothing is wrong after it.
    #[deny(
        clippy::wildcard_enum_match_arm,
        reason = "each new fault must say how doctor names it"
    )]
    fn check(self, uses_raft: bool) -> Option<&'static str> {
        match self {
            Self::Move | Self::Rotate => None,
            Self::Replace if uses_raft => None,
            Self::Partition
            | Self::CutLink
            | Self::Deaf
            | Self::Mute
            | Self::Loss
            | Self::Pause
            | Self::Kill
            | Self::Replace
            | Self::Drain => Some("cluster"),
            Self::KillAll => Some("node"),
            Self::FullDisk => Some("disk"),
            Self::ClockJump => Some("clock"),
            Self::BucketCrash | Self::BucketCut => Some("bucket"),
            Self::DatabaseCrash | Self::DatabaseCut if uses_raft => Some("records"),
            Self::DatabaseCrash | Self::DatabaseCut => Some("database"),
        }
    }
}

impl Nemesis<'_> {
    /// Injects each of the selected faults alone, and asks one node that is not its target.
    pub(crate) fn check_doctor(&mut self) -> Result<()> {
        self.until_no_risk()?;
        for fault in self.faults.clone() {
            let mut nodes = Vec::from_iter(self.cluster.nodes());
            nodes.shuffle(&mut self.random);
            self.cause(fault, &nodes)?;
            match fault.check(self.cluster.uses_raft()) {
                Some(check) => {
                    let said = within(NOTICE_SECONDS, &mut || self.diagnosis(fault, check, &nodes));
                    let said = said.with_context(|| {
                        format!("doctor does not name {fault:?} at n{}", nodes[0])
                    })?;
                    self.note(format!("doctor names {fault:?}: {said}"));
                }
                None => self.note(format!("{fault:?} does not last")),
            }
            self.heal()?;
            self.finish_changes()?;
            self.until_no_risk()?;
        }
        Ok(())
    }

    fn diagnosis(&mut self, fault: Fault, check: &str, nodes: &[usize]) -> Result<String> {
        self.notice_ends()?;
        // A node whose disk is full may exit, and can then say nothing about it.
        let has_exited = fault == Fault::FullDisk && self.cluster.process_id(nodes[0]).is_err();
        let check = if has_exited { "cluster" } else { check };
        let is_everywhere = fault.targets_a_server() || fault == Fault::KillAll;
        // On a database, a leader that is cut off from the others keeps its lease, and they can ask nobody.
        let may_be_alone = !self.cluster.uses_raft() && self.cluster.process_id(nodes[0]).is_ok();
        let risks = self.doctor(nodes[nodes.len() - 1])?;
        let named = risks
            .iter()
            .filter(|it| it.0 == check)
            .find(|(_, problem)| {
                is_everywhere
                    || problem.contains(&network::address(nodes[0]))
                    || may_be_alone && problem.contains("cannot be reached")
            });
        Ok(named
            .with_context(|| format!("it reports {risks:?}"))?
            .1
            .clone())
    }

    fn until_no_risk(&mut self) -> Result<()> {
        within(NOTICE_SECONDS, &mut || {
            self.restart()?;
            let risks = self.doctor(self.cluster.first())?;
            ensure!(risks.is_empty(), "healed, but doctor reports {risks:?}");
            Ok(())
        })
    }

    /// Returns the check and the problem of each risk.
    fn doctor(&self, node: usize) -> Result<Vec<(String, String)>> {
        let ended = Command::new(self.cluster.client_program())
            .args(["doctor", "--json", "--skip", SKIPPED])
            .env_clear()
            .env("HOME", enclosure::FOLDER)
            .env("NEXUS_URL", format!("http://{}", network::door(node)))
            .env("NEXUS_API_KEY", self.cluster.key())
            .stdin(Stdio::null())
            .output()
            .context("could not start `nexus`, which must be in the folder of --program")?;
        let said = String::from_utf8_lossy(&ended.stderr);
        if ended.status.code() == Some(UNREACHABLE) {
            return Ok(vec![("node".to_owned(), said.trim().to_owned())]);
        }
        let mut risks = Vec::new();
        for risk in serde_json::Deserializer::from_slice(&ended.stdout).into_iter::<Value>() {
            let risk = risk?;
            risks.push(
                ["check", "problem"]
                    .map(|it| risk[it].as_str().unwrap_or_default().to_owned())
                    .into(),
            );
        }
        ensure!(
            ended.status.success() == risks.is_empty(),
            "doctor failed: {said}"
        );
        Ok(risks)
    }
}
