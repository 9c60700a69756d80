//! Starts, signals and stops the node processes of the test cluster.

use std::fs::File;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::shell::{output, patiently};
use crate::{disk, enclosure, network};

pub(crate) struct Cluster {
    program: PathBuf,
    key: String,
    /// The number of the first node.
    first: usize,
    /// The `NEXUS_` variables of every node.
    settings: Vec<(&'static str, String)>,
    /// The process of each node, starting with the first. An entry is `None` while its node is down.
    processes: Vec<Option<Child>>,
}

pub(crate) fn data(node: usize) -> PathBuf {
    disk::folder(node).join("data")
}

/// Returns the path of a node's log. The log is not on the node's disk, so that the node can still
/// report why it stops when that disk is full.
pub(crate) fn log(node: usize) -> PathBuf {
    PathBuf::from(enclosure::FOLDER).join(format!("{}.log", network::name(node)))
}

impl Cluster {
    /// Starts a cluster of `nodes` members and waits until all of them are voters.
    pub(crate) fn found(program: PathBuf, nodes: usize) -> Result<Self> {
        Self::found_with(program, 1..=nodes, Vec::new())
    }

    /// Like [`found`](Self::found), with chosen node numbers and settings.
    pub(crate) fn found_with(
        program: PathBuf,
        nodes: RangeInclusive<usize>,
        settings: Vec<(&'static str, String)>,
    ) -> Result<Self> {
        let mut cluster = Self {
            program,
            first: *nodes.start(),
            settings,
            key: String::new(),
            processes: Vec::new(),
        };
        for node in nodes {
            cluster.add(node).with_context(|| {
                let log = std::fs::read_to_string(log(node)).unwrap_or_default();
                format!("{log}node {node} did not become a member")
            })?;
        }
        Ok(cluster)
    }

    fn add(&mut self, node: usize) -> Result<()> {
        network::attach(node)?;
        disk::make(node)?;
        let address = network::address(node);
        if node == self.first {
            let said = self.ask(node, &["init", "--address", &address])?;
            let key = said.lines().find_map(|it| it.strip_prefix("admin key: "));
            self.key = key.context("`cluster init` printed no key")?.to_owned();
        } else {
            let token = patiently(|| self.ask(self.first, &["invite"]))?;
            self.ask(node, &["join", "--address", &address, token.trim()])?;
        }
        self.processes.push(None);
        self.start(node)?;
        patiently(|| self.all_are_up_to_date())
    }

    pub(crate) fn nodes(&self) -> RangeInclusive<usize> {
        self.first..=self.first + self.processes.len() - 1
    }

    /// The admin key of the root zone.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// Builds a `nexus-node` command for a node, wrapped in the command line `before`.
    fn command(&self, node: usize, before: &[&str]) -> Command {
        let mut command = network::at(node);
        // The user's own `NEXUS_` settings must not affect the test nodes.
        let names = std::env::vars_os().map(|(name, _)| name);
        for name in names.filter(|name| name.as_encoded_bytes().starts_with(b"NEXUS_")) {
            command.env_remove(name);
        }
        command.envs(self.settings.iter().cloned());
        command.args(before).arg(&self.program);
        command.arg("--data").arg(data(node));
        command
    }

    fn ask(&self, node: usize, arguments: &[&str]) -> Result<String> {
        let mut command = self.command(node, &["timeout", "20"]);
        output(command.arg("cluster").args(arguments))
    }

    /// Starts a node unless it is already running.
    pub(crate) fn start(&mut self, node: usize) -> Result<()> {
        if self.processes[node - self.first].is_none() {
            let log = File::options().create(true).append(true).open(log(node))?;
            let door = network::door(node).to_string();
            let mut command = self.command(node, &[]);
            command.args(["--allow-remote", "--listen", &door]);
            command.stdin(Stdio::null()).stdout(log.try_clone()?);
            self.processes[node - self.first] = Some(command.stderr(log).spawn()?);
        }
        Ok(())
    }

    pub(crate) fn kill(&mut self, node: usize) -> Result<()> {
        if let Some(mut process) = self.processes[node - self.first].take() {
            process.kill()?;
            process.wait()?;
        }
        Ok(())
    }

    pub(crate) fn signal(&self, node: usize, signal: Signal) -> Result<()> {
        if let Some(process) = &self.processes[node - self.first] {
            kill_process(Pid::from_child(process), signal)?;
        }
        Ok(())
    }

    /// Returns the exit status of a node that has exited by itself. Each exit is reported once.
    pub(crate) fn ended(&mut self, node: usize) -> Result<Option<ExitStatus>> {
        let process = &mut self.processes[node - self.first];
        let status = process.as_mut().map_or(Ok(None), Child::try_wait)?;
        process.take_if(|_| status.is_some());
        Ok(status)
    }

    fn members(&self, asked: usize) -> Result<Vec<Value>> {
        let status: Value = serde_json::from_str(&self.ask(asked, &["status", "--json"])?)?;
        let members = status["members"].as_array();
        members.cloned().context("the status has no members")
    }

    /// Returns the leader, as reported by the first node that knows of one.
    pub(crate) fn leader(&self) -> Option<usize> {
        self.nodes().find_map(|asked| {
            let members = self.members(asked).ok()?;
            let leader = members.iter().find(|one| one["role"] == "leader")?;
            let is_it = |node: &usize| leader["address"] == network::address(*node);
            self.nodes().find(is_it)
        })
    }

    pub(crate) fn all_are_up_to_date(&self) -> Result<()> {
        let members = self.members(self.first)?;
        let is_well =
            |one: &&Value| one["role"] != "learner" && one["behind"] == 0 && one["answers"] == true;
        ensure!(
            members.iter().filter(is_well).count() == self.processes.len(),
            "not all nodes vote and are up to date: {}",
            Value::from(members)
        );
        Ok(())
    }
}
