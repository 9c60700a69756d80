//! Starts, signals and stops the node processes of the test cluster.

mod membership;

use std::fs::File;
use std::net::TcpStream;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};

pub(crate) use self::membership::COMMAND_SECONDS;
use crate::servers::Mode;
use crate::shell::patiently;
use crate::{clock, disk, enclosure, network};

/// How every node of a cluster is started.
#[derive(Default)]
pub(crate) struct Setup {
    pub(crate) program: PathBuf,
    pub(crate) mode: Option<Mode>,
    /// The environment variables.
    pub(crate) settings: Vec<(&'static str, String)>,
    /// The path of libfaketime, if clocks are going to jump.
    pub(crate) faketime: Option<PathBuf>,
}

pub(crate) struct Cluster {
    setup: Setup,
    key: String,
    /// The number of the first node.
    first: usize,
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

fn admin_key(output: &str) -> Result<String> {
    let key = output.lines().find_map(|it| it.strip_prefix("admin key: "));
    Ok(key.context("the node printed no admin key")?.to_owned())
}

impl Cluster {
    /// Starts the nodes, and waits until all of them vote or, in database mode, the first serves.
    pub(crate) fn found(setup: Setup, nodes: RangeInclusive<usize>) -> Result<Self> {
        let mut cluster = Self {
            setup,
            first: *nodes.start(),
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
        clock::shift(node, 0)?;
        self.processes.push(None);
        if self.uses_raft() {
            return self.add_member(node);
        }
        self.start(node)?;
        if node == self.first {
            self.key = patiently(|| admin_key(&std::fs::read_to_string(log(node))?))?;
        }
        Ok(())
    }

    pub(crate) fn uses_raft(&self) -> bool {
        self.setup.mode != Some(Mode::Database)
    }

    pub(crate) fn nodes(&self) -> RangeInclusive<usize> {
        self.first..=self.first + self.processes.len() - 1
    }

    /// The admin key of the root zone.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// Builds a `nexus-node` command for a node, wrapped in the command line `before`.
    fn command(&self, node: usize, before: &[String]) -> Command {
        let mut command = network::at(node);
        // The user's own settings, credentials and proxies must not affect the test nodes.
        for (name, _) in std::env::vars_os() {
            let upper = name.to_string_lossy().to_uppercase();
            let is_setting = ["NEXUS_", "AWS_", "PG"]
                .iter()
                .any(|it| upper.starts_with(it));
            if is_setting || upper.ends_with("_PROXY") {
                command.env_remove(name);
            }
        }
        command.env("HOME", enclosure::FOLDER);
        command.envs(self.setup.settings.iter().cloned());
        command.args(before).arg(&self.setup.program);
        command.arg("--data").arg(data(node));
        command
    }

    /// Starts a node unless it is already running.
    pub(crate) fn start(&mut self, node: usize) -> Result<()> {
        if self.processes[node - self.first].is_none() {
            let log = File::options().create(true).append(true).open(log(node))?;
            let door = network::door(node).to_string();
            let mut before = vec!["env".to_owned()];
            if let Some(library) = &self.setup.faketime {
                before.extend(clock::variables(library, node));
            }
            let mut command = self.command(node, &before);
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

    /// Returns the nodes that must serve clients: all members of a Raft cluster, or the nodes that
    /// listen in database mode, where a standby does not.
    pub(crate) fn serving(&self) -> Vec<usize> {
        let timeout = Duration::from_secs(2);
        let listens = |node| TcpStream::connect_timeout(&network::door(node), timeout).is_ok();
        Vec::from_iter(
            self.nodes()
                .filter(|node| self.uses_raft() || listens(*node)),
        )
    }

    /// Returns the Raft leader, or the active node in database mode.
    pub(crate) fn leader(&self) -> Option<usize> {
        if self.uses_raft() {
            self.raft_leader()
        } else {
            self.serving().pop()
        }
    }
}
