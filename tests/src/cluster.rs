//! Real nodes that keep one zone together.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::Value;

use crate::node::bare;
use crate::{Cli, Home, Http, Polling, Process, WAIT_MAX, binary, run};

/// Nodes by their numbers. Each has an address of the loopback network to itself, so that it finds its ports free again.
pub struct Cluster {
    members: Vec<Member>,
    key: String,
}

struct Member {
    process: Option<Process>,
    home: Home,
    host: String,
}

impl Cluster {
    /// So many nodes, which all vote by now.
    #[must_use]
    pub fn of(nodes: usize) -> Self {
        let mut cluster = Self::founded_in(Home::new(), None);
        for _ in 1..nodes {
            cluster.join(0);
        }
        cluster
    }

    /// One node. `key` is the admin key of the data that the home has, if it has any.
    #[must_use]
    pub fn founded_in(home: Home, key: Option<&str>) -> Self {
        let mut cluster = Self {
            members: Vec::new(),
            key: String::new(),
        };
        let first = cluster.add(home);
        let said =
            run(&mut cluster.command(first, &["init", "--address", &cluster.address(first)]));
        let made = said
            .lines()
            .find_map(|line| line.strip_prefix("admin key: "));
        key.or(made)
            .expect("a new zone gets a key")
            .clone_into(&mut cluster.key);
        cluster.start(first);
        cluster
    }

    /// A data folder that is no member's yet.
    pub fn add(&mut self, home: Home) -> usize {
        static HOSTS: AtomicU32 = AtomicU32::new(1);
        let [_, a, b, c] =
            (std::process::id() << 6 ^ HOSTS.fetch_add(1, Ordering::Relaxed)).to_be_bytes();
        self.members.push(Member {
            process: None,
            home,
            host: format!("127.{}.{b}.{c}", a % 254 + 1),
        });
        self.members.len() - 1
    }

    /// One more node, invited by that one, once it votes.
    #[track_caller]
    pub fn join(&mut self, by: usize) -> usize {
        self.join_with(by, &[])
    }

    /// The same, with options of `join`.
    #[track_caller]
    pub fn join_with(&mut self, by: usize, options: &[&str]) -> usize {
        let (token, new) = (
            run(&mut self.command(by, &["invite"])),
            self.add(Home::new()),
        );
        run(self
            .command(new, &["join", "--address", &self.address(new), &token])
            .args(options));
        self.start(new);
        self.wait_until_up_to_date(by, new);
        new
    }

    /// `nexus-node cluster`, on the data folder of a node.
    #[must_use]
    pub fn command(&self, node: usize, arguments: &[&str]) -> Command {
        let home = &self.members[node].home;
        let mut command = bare(&binary("nexus-node"), home.folder());
        command
            .arg("--data")
            .arg(home.data())
            .arg("cluster")
            .args(arguments);
        command
    }

    /// Where the others reach it.
    #[must_use]
    pub fn address(&self, node: usize) -> String {
        format!("{}:12027", self.members[node].host)
    }

    /// Where clients reach it.
    #[must_use]
    pub fn doors(&self, node: usize) -> String {
        format!("{}:12026", self.members[node].host)
    }

    /// Where its data is.
    #[must_use]
    pub fn home(&self, node: usize) -> &Home {
        &self.members[node].home
    }

    /// Returns when it listens.
    #[track_caller]
    pub fn start(&mut self, node: usize) {
        self.start_with(node, &[]);
    }

    /// The same, with settings in its environment.
    #[track_caller]
    pub fn start_with(&mut self, node: usize, environment: &[(&str, &str)]) {
        let process = self.home(node).launch_at(&self.doors(node), environment);
        process.wait_for_line("where it listens", WAIT_MAX, |line| {
            line.find("listening on")
        });
        self.members[node].process = Some(process);
    }

    /// Of a node that runs.
    #[must_use]
    pub fn process(&self, node: usize) -> &Process {
        self.members[node].process.as_ref().expect("it runs")
    }

    /// The same, to be ended.
    pub fn take(&mut self, node: usize) -> Process {
        self.members[node].process.take().expect("it runs")
    }

    /// The command, at a node.
    #[must_use]
    pub fn cli(&self, node: usize) -> Cli {
        Cli::new(&format!("http://{}", self.doors(node)), &self.key)
    }

    /// The command, at whichever node answers.
    #[must_use]
    pub fn cli_at_any(&self) -> Cli {
        Cli::new(&self.url(), &self.key)
    }

    /// It names all nodes.
    #[must_use]
    pub fn url(&self) -> String {
        let urls = (0..self.members.len()).map(|node| format!("http://{}", self.doors(node)));
        urls.collect::<Vec<_>>().join(",")
    }

    /// Of an administrator.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// HTTP, at a node.
    #[must_use]
    pub fn http(&self, node: usize) -> Http {
        Http::new(&self.doors(node), &self.key)
    }

    /// Asks a node until it tells of a member that is so; answers which.
    #[track_caller]
    fn wait_for(&self, asked: usize, is_so: impl Fn(usize, &Value) -> bool) -> usize {
        let polling = Polling::by_process();
        loop {
            let status: Value =
                serde_json::from_str(&run(&mut self.command(asked, &["status", "--json"])))
                    .expect("it is JSON");
            let members = status["members"].as_array().expect("there are members");
            let is_it = |node: &usize| {
                members
                    .iter()
                    .any(|one| one["address"] == self.address(*node) && is_so(*node, one))
            };
            if let Some(node) = (0..self.members.len()).find(is_it) {
                return node;
            }
            assert!(polling.pause(), "{status}\n{}", self.process(asked).log());
        }
    }

    /// Until the status that a node prints has these words.
    #[track_caller]
    pub fn wait_for_status(&self, asked: usize, words: &str) {
        let polling = Polling::by_process();
        loop {
            let status = run(&mut self.command(asked, &["status"]));
            if status.contains(words) {
                return;
            }
            assert!(polling.pause(), "{status}");
        }
    }

    /// Who leads, once a node knows.
    #[track_caller]
    #[must_use]
    pub fn leader(&self, asked: usize) -> usize {
        self.wait_for(asked, |_, member| member["role"] == "leader")
    }

    /// Until a node votes, and has all that is committed.
    #[track_caller]
    pub fn wait_until_up_to_date(&self, asked: usize, node: usize) {
        self.wait_for(asked, |other, member| {
            other == node
                && member["role"] != "learner"
                && member["behind"] == 0
                && member["answers"] == true
        });
    }
}
