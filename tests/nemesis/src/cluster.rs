//! Starts, signals and stops the node processes of the test cluster.

mod membership;

use std::fs::File;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

pub(crate) use self::membership::COMMAND_SECONDS;
use crate::api::{Api, Placement};
use crate::servers::Mode;
use crate::shell::{patiently, pause, within};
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
    /// Whether this is a single node without any cluster settings.
    pub(crate) standalone: bool,
    /// Whether the nodes get plain folders instead of in-memory disks of their own.
    pub(crate) on_disk: bool,
    /// Whether the nodes can hold replicas of zones that span sites.
    pub(crate) is_site: bool,
}

pub(crate) struct Cluster {
    setup: Setup,
    pub(crate) key: String,
    /// The number of the first node.
    first: usize,
    /// The process of each node, starting with the first. An entry is `None` while its node is down.
    processes: Vec<Option<Child>>,
    /// The program of each node. They differ during an upgrade.
    programs: Vec<PathBuf>,
}

pub(crate) fn data(node: usize) -> PathBuf {
    disk::folder(node).join("data")
}

/// Returns the path of a node's log. The log is not on the node's disk, so that the node can still
/// report why it stops when that disk is full.
pub(crate) fn log(node: usize) -> PathBuf {
    PathBuf::from(enclosure::FOLDER).join(format!("{}.log", network::name(node)))
}

pub(crate) fn admin_key(output: &str) -> Result<String> {
    let key = output.lines().find_map(|it| it.strip_prefix("admin key: "));
    Ok(key.context("the node printed no admin key")?.to_owned())
}

impl Cluster {
    /// Starts the nodes, and waits until all of them vote or, without Raft, are ready.
    pub(crate) fn found(setup: Setup, nodes: RangeInclusive<usize>) -> Result<Self> {
        let mut cluster = Self {
            setup,
            first: *nodes.start(),
            key: String::new(),
            processes: Vec::new(),
            programs: Vec::new(),
        };
        for _ in nodes {
            cluster.grow()?;
        }
        Ok(cluster)
    }

    /// Adds a node with the next number.
    pub(crate) fn grow(&mut self) -> Result<()> {
        let node = self.first + self.processes.len();
        self.add(node).with_context(|| {
            let log = std::fs::read_to_string(log(node)).unwrap_or_default();
            format!("{log}node {node} did not become a member")
        })
    }

    fn add(&mut self, node: usize) -> Result<()> {
        network::attach(node)?;
        disk::make(node, self.setup.on_disk)?;
        clock::shift(node, 0)?;
        self.processes.push(None);
        self.programs.push(self.setup.program.clone());
        if self.uses_raft() {
            return self.add_member(node);
        }
        self.start(node)?;
        if node == self.first {
            self.key = patiently(|| admin_key(&std::fs::read_to_string(log(node))?))?;
        }
        patiently(|| self.is_ready(node))
    }

    pub(crate) fn uses_raft(&self) -> bool {
        !self.setup.standalone && self.setup.mode != Some(Mode::Database)
    }

    pub(crate) fn first(&self) -> usize {
        self.first
    }

    pub(crate) fn nodes(&self) -> RangeInclusive<usize> {
        self.first..=self.first + self.processes.len() - 1
    }

    /// The admin key of the root zone.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// Returns the path of `nexus`.
    pub(crate) fn client_program(&self) -> PathBuf {
        self.setup.program.with_file_name("nexus")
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
        if self.setup.is_site {
            command.env(
                "NEXUS_SITES_ADDRESS",
                format!("{}:2030", network::host(node)),
            );
        }
        if !self.uses_raft() && !self.setup.standalone {
            command.env("NEXUS_CLUSTER_ADDRESS", network::address(node));
        }
        command.args(before).arg(&self.programs[node - self.first]);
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

    /// Sends SIGTERM to a node, and fails unless it then exits successfully.
    pub(crate) fn stop(&mut self, node: usize) -> Result<()> {
        self.signal(node, Signal::TERM)?;
        let status = patiently(|| {
            self.ended(node)?
                .with_context(|| format!("n{node} does not stop"))
        })?;
        ensure!(status.success(), "n{node} stopped with {status}");
        Ok(())
    }

    /// Restarts a node as a cluster member with another program, which later nodes also use.
    pub(crate) fn upgrade(&mut self, node: usize, program: &Path) -> Result<()> {
        self.stop(node)?;
        (self.setup.program, self.setup.standalone) = (program.to_owned(), false);
        self.programs[node - self.first] = program.to_owned();
        self.start(node)?;
        patiently(|| self.has_caught_up(node))
    }

    /// Kills a node and deletes its data folder.
    fn wipe(&mut self, node: usize) -> Result<()> {
        self.kill(node)?;
        if data(node).exists() {
            std::fs::remove_dir_all(data(node))?;
        }
        Ok(())
    }

    pub(crate) fn destroy(mut self) -> Result<()> {
        self.nodes().try_for_each(|node| self.wipe(node))
    }

    pub(crate) fn process_id(&self, node: usize) -> Result<u32> {
        let process = self.processes[node - self.first].as_ref();
        process
            .map(Child::id)
            .with_context(|| format!("n{node} is not running"))
    }

    /// Returns a client with the admin key of the root zone.
    pub(crate) fn api(&self) -> Api {
        Api::new(&self.key, COMMAND_SECONDS)
    }

    pub(crate) fn is_ready(&self, node: usize) -> Result<()> {
        self.api().call(node, "GET /ready", b"").map(drop)
    }

    pub(crate) fn placement(&self) -> Result<Placement> {
        self.api().placement(self.first)
    }

    /// Waits until every node is up and has about its share, and no zone has moved for three seconds.
    pub(crate) fn wait_until_spread(&self) -> Result<()> {
        within(300, &mut || {
            for _ in 0..6 {
                pause(500);
                let placement = self.placement()?;
                self.nodes()
                    .try_for_each(|node| placement.node(node).map(drop))?;
                placement.is_spread()?;
            }
            Ok(())
        })
        .context("the zones have not spread")
    }

    pub(crate) fn leader(&self, zone: &str) -> Option<usize> {
        if zone == "root" && self.uses_raft() {
            return self.raft_leader();
        }
        self.placement().ok()?.leader(zone)
    }
}
