//! Runs a cluster of real nodes in end-to-end tests.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::Value;

use crate::node::bare;
use crate::{Cli, Home, Http, Polling, Process, WAIT_MAX, binary, run};

/// A cluster whose members are identified by index. Each member has its own loopback address, so
/// that its ports are still free when it restarts.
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
    /// Starts a cluster of `nodes` members and waits until all of them are voters.
    #[must_use]
    pub fn of(nodes: usize) -> Self {
        let mut cluster = Self::founded_in(Home::new(), None);
        for _ in 1..nodes {
            cluster.join(0);
        }
        cluster
    }

    /// Starts a one-member cluster in `home`. If `home` already contains data, `key` is the admin
    /// key for that data.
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
            .expect("`cluster init` should print an admin key for a new zone")
            .clone_into(&mut cluster.key);
        cluster.start(first);
        cluster
    }

    /// Registers a data folder that has not joined the cluster yet, and returns its index.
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

    /// Adds a member with an invitation from member `by`, waits until it is a voter, and returns
    /// its index.
    #[track_caller]
    pub fn join(&mut self, by: usize) -> usize {
        self.join_with(by, &[])
    }

    /// Like [`join`](Self::join), with extra options for `nexus-node cluster join`.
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

    /// Builds a `nexus-node cluster` command for a member's data folder.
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

    /// Returns the address at which other members reach this member.
    #[must_use]
    pub fn address(&self, node: usize) -> String {
        format!("{}:12027", self.members[node].host)
    }

    /// Returns the address at which clients reach this member.
    #[must_use]
    pub fn doors(&self, node: usize) -> String {
        format!("{}:12026", self.members[node].host)
    }

    /// Returns the folder that holds this member's data.
    #[must_use]
    pub fn home(&self, node: usize) -> &Home {
        &self.members[node].home
    }

    /// Starts a member and waits until it listens.
    #[track_caller]
    pub fn start(&mut self, node: usize) {
        self.start_with(node, &[]);
    }

    /// Like [`start`](Self::start), with extra environment variables.
    #[track_caller]
    pub fn start_with(&mut self, node: usize, environment: &[(&str, &str)]) {
        let process = self.home(node).launch_at(&self.doors(node), environment);
        process.wait_for_line("its listening address", WAIT_MAX, |line| {
            line.find("listening on")
        });
        self.members[node].process = Some(process);
    }

    /// Returns the process of a running member.
    #[must_use]
    pub fn process(&self, node: usize) -> &Process {
        self.members[node]
            .process
            .as_ref()
            .expect("the member should be running")
    }

    /// Takes the process of a running member, so that the caller can stop it.
    pub fn take(&mut self, node: usize) -> Process {
        self.members[node]
            .process
            .take()
            .expect("the member should be running")
    }

    /// Returns a `nexus` command runner that connects to one member.
    #[must_use]
    pub fn cli(&self, node: usize) -> Cli {
        Cli::new(&format!("http://{}", self.doors(node)), &self.key)
    }

    /// Returns a `nexus` command runner that connects to any reachable member.
    #[must_use]
    pub fn cli_at_any(&self) -> Cli {
        Cli::new(&self.url(), &self.key)
    }

    /// Returns the URLs of all members, separated by commas.
    #[must_use]
    pub fn url(&self) -> String {
        let urls = (0..self.members.len()).map(|node| format!("http://{}", self.doors(node)));
        urls.collect::<Vec<_>>().join(",")
    }

    /// Returns the admin key.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns an HTTP client for one member.
    #[must_use]
    pub fn http(&self, node: usize) -> Http {
        Http::new(&self.doors(node), &self.key)
    }

    /// Polls the cluster status on member `asked` until some member satisfies `is_so`, and returns
    /// that member's index.
    #[track_caller]
    fn wait_for(&self, asked: usize, is_so: impl Fn(usize, &Value) -> bool) -> usize {
        let polling = Polling::by_process();
        loop {
            let status: Value =
                serde_json::from_str(&run(&mut self.command(asked, &["status", "--json"])))
                    .expect("the status should be JSON");
            let members = status["members"]
                .as_array()
                .expect("the status should list the members");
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

    /// Waits until the cluster status printed by member `asked` contains `words`.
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

    /// Waits until member `asked` knows the leader, and returns the leader's index.
    #[track_caller]
    #[must_use]
    pub fn leader(&self, asked: usize) -> usize {
        self.wait_for(asked, |_, member| member["role"] == "leader")
    }

    /// Waits until member `asked` reports that `node` is a reachable voter and has every committed
    /// entry.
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
