//! Inspects and changes the membership of a cluster. With Raft, it uses the `nexus-node cluster` commands.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{Cluster, admin_key};
use crate::api::Api;
use crate::network;
use crate::shell::{output, patiently};

/// The time limit of a command in a healthy cluster.
pub(crate) const COMMAND_SECONDS: u32 = 20;

/// The time limit of a removal, which waits until the member's zones have moved.
const REMOVAL_SECONDS: u32 = 180;

impl Cluster {
    /// Starts a new member, and waits until it votes.
    pub(super) fn add_member(&mut self, node: usize) -> Result<()> {
        if node == self.first {
            let address = network::address(node);
            self.key = admin_key(&self.ask(node, &["init", "--address", &address])?)?;
        } else {
            self.join(node)?;
        }
        self.start(node)?;
        patiently(|| self.has_caught_up(node))
    }

    fn join(&self, node: usize) -> Result<()> {
        let token = patiently(|| self.ask(self.other_than(node), &["invite"]))?;
        let address = network::address(node);
        self.ask(node, &["join", "--address", &address, token.trim()])
            .map(drop)
    }

    /// Removes a member, but leaves its process running.
    pub(crate) fn remove(&self, node: usize, seconds: u32) -> Result<()> {
        let arguments = ["remove", &network::address(node)];
        self.ask_within(seconds, self.other_than(node), &arguments)
            .map(drop)
    }

    /// Removes a member unless it has already left, and starts a new member at its address.
    pub(crate) fn replace(&mut self, node: usize) -> Result<()> {
        if self.uses_raft() && self.member(node)?.is_some() {
            self.remove(node, REMOVAL_SECONDS)?;
        }
        self.wipe(node)?;
        if self.uses_raft() {
            self.join(node)?;
        }
        self.start(node)
    }

    pub(crate) fn drain(&self, node: usize, seconds: u32) -> Result<()> {
        let (asked, address) = (self.other_than(node), network::address(node));
        if self.uses_raft() {
            return self
                .ask_within(seconds, asked, &["drain", &address])
                .map(drop);
        }
        Api::new(&self.key, seconds)
            .post(asked, "cluster/drain", &json!({"node": address}))
            .map(drop)
    }

    pub(crate) fn rotate_keys(&self, asked: usize, seconds: u32) -> Result<()> {
        self.ask_within(seconds, asked, &["rotate"]).map(drop)
    }

    /// Fails unless a node is a voter that is up to date or, without Raft, is ready.
    pub(crate) fn has_caught_up(&self, node: usize) -> Result<()> {
        if !self.uses_raft() {
            return self.is_ready(node);
        }
        // Only the node itself can show that it is running again.
        let members = self.members(node)?;
        let is_it = |one: &Value| one["address"] == network::address(node) && is_well(one);
        ensure!(
            members.iter().any(is_it),
            "n{node} has not caught up: {}",
            Value::from(members)
        );
        Ok(())
    }

    /// Fails unless a node is a voting member or, without Raft, is up.
    pub(crate) fn has_joined(&self, node: usize) -> Result<()> {
        if !self.uses_raft() {
            return self.api().placement(node)?.node(node).map(drop);
        }
        let member = self.member(node)?.unwrap_or_default();
        ensure!(is_voter(&member), "n{node} does not vote: {member}");
        Ok(())
    }

    /// Returns the leader, as reported by the first node that knows of one.
    pub(super) fn raft_leader(&self) -> Option<usize> {
        self.nodes().find_map(|asked| {
            let members = self.members(asked).ok()?;
            let leader = members.iter().find(|one| one["role"] == "leader")?;
            let is_it = |node: &usize| leader["address"] == network::address(*node);
            self.nodes().find(is_it)
        })
    }

    pub(crate) fn all_are_up_to_date(&self) -> Result<()> {
        let members = self.members(self.first)?;
        ensure!(
            members.len() == self.processes.len() && members.iter().all(is_well),
            "not all nodes vote and are up to date: {}",
            Value::from(members)
        );
        Ok(())
    }

    pub(crate) fn other_than(&self, node: usize) -> usize {
        self.first + usize::from(node == self.first)
    }

    fn member(&self, node: usize) -> Result<Option<Value>> {
        let mut members = self.members(self.other_than(node))?.into_iter();
        Ok(members.find(|one| one["address"] == network::address(node)))
    }

    fn members(&self, asked: usize) -> Result<Vec<Value>> {
        let status: Value = serde_json::from_str(&self.ask(asked, &["status", "--json"])?)?;
        let members = status["members"].as_array();
        members.cloned().context("the status has no members")
    }

    fn ask(&self, node: usize, arguments: &[&str]) -> Result<String> {
        self.ask_within(COMMAND_SECONDS, node, arguments)
    }

    fn ask_within(&self, seconds: u32, node: usize, arguments: &[&str]) -> Result<String> {
        let mut command = self.command(node, &["timeout".to_owned(), seconds.to_string()]);
        output(command.arg("cluster").args(arguments))
    }
}

/// A full member votes in its zones. Beyond the first nine, it does not vote in the root zone.
fn is_voter(member: &Value) -> bool {
    matches!(member["role"].as_str(), Some("leader" | "voter" | "member"))
}

fn is_well(member: &Value) -> bool {
    let is_intact = member["damaged_zones"][0].is_null();
    is_voter(member) && is_intact && member["behind"] == 0 && member["answers"] == true
}
