//! Runs a cluster of real nodes in end-to-end tests.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Value, json};

use crate::{Cli, Home, Http, Polling, Process, WAIT_MAX, run};

/// A cluster whose members are identified by index. Each member has its own loopback address, so
/// that its ports are still free when it restarts.
#[derive(Default)]
pub struct Cluster {
    members: Vec<Member>,
    key: String,
    /// The URL of the database that the members share, unless they use Raft.
    database: Option<String>,
    /// Whether the members have a `sites.address`.
    is_site: bool,
}

struct Member {
    process: Option<Process>,
    home: Home,
    host: String,
}

/// Returns a loopback address that no other node uses.
pub fn new_host() -> String {
    static HOSTS: AtomicU32 = AtomicU32::new(1);
    let [_, a, b, c] =
        (std::process::id() << 6 ^ HOSTS.fetch_add(1, Ordering::Relaxed)).to_be_bytes();
    format!("127.{}.{b}.{c}", a % 254 + 1)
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

    /// Like [`of`](Self::of), with extra environment variables for the first start of each member.
    #[must_use]
    pub fn of_with(nodes: usize, environment: &[(&str, &str)]) -> Self {
        let mut cluster = Self::of(1);
        cluster.take(0).kill();
        cluster.start_with(0, environment);
        for _ in 1..nodes {
            cluster.join_in(0, &[], environment);
        }
        cluster
    }

    /// Like [`of`](Self::of), with members that can hold replicas of zones that span sites.
    #[must_use]
    pub fn site_of(nodes: usize) -> Self {
        let mut cluster = Self::of(1);
        cluster.is_site = true;
        cluster.take(0).kill();
        cluster.start(0);
        cluster.wait_until_up_to_date(0, 0);
        for _ in 1..nodes {
            cluster.join(0);
        }
        cluster
    }

    /// Starts a one-member cluster in `home`. If `home` already contains data, `key` is the admin
    /// key for that data.
    #[must_use]
    pub fn founded_in(home: Home, key: Option<&str>) -> Self {
        let mut cluster = Self::default();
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

    /// Starts `nodes` members on an empty database, and waits until all of them work.
    #[must_use]
    pub fn on_database(url: &str, nodes: usize) -> Self {
        Self::on_database_with(url, nodes, &[])
    }

    /// Like [`on_database`](Self::on_database), with extra environment variables for the first start.
    #[must_use]
    pub fn on_database_with(url: &str, nodes: usize, environment: &[(&str, &str)]) -> Self {
        Self::default().start_on_database(url, nodes, environment)
    }

    /// Like [`on_database_with`](Self::on_database_with), with members that can hold replicas of zones
    /// that span sites.
    #[must_use]
    pub fn site_on_database(url: &str, nodes: usize, environment: &[(&str, &str)]) -> Self {
        let site = Self {
            is_site: true,
            ..Self::default()
        };
        site.start_on_database(url, nodes, environment)
    }

    fn start_on_database(self, url: &str, nodes: usize, environment: &[(&str, &str)]) -> Self {
        let mut cluster = Self {
            database: Some(url.to_owned()),
            ..self
        };
        for _ in 0..nodes {
            let node = cluster.add(Home::new());
            cluster.start_with(node, environment);
        }
        cluster.key =
            cluster
                .process(0)
                .wait_for_line("the admin key", WAIT_MAX, crate::node::admin_key);
        let has_reported = |node: &&Value| node["version"] != "";
        cluster.wait_for_placement(0, |it| {
            it["nodes"]
                .as_array()
                .is_some_and(|all| all.iter().filter(has_reported).count() == nodes)
        });
        cluster
    }

    /// Starts two more members for the one that runs in `first`.
    pub(crate) fn beside(first: &Home, environment: &[(&str, &str)]) -> Self {
        let mut others = Self::default();
        for _ in 0..2 {
            let (token, new) = (
                run(&mut first.cluster_command(&["invite"])),
                others.add(Home::new()),
            );
            run(&mut others.command(new, &["join", "--address", &others.address(new), &token]));
            others.start_with(new, environment);
            others.wait_until_up_to_date(new, new);
        }
        others
    }

    /// Polls the placement of the zones at member `asked` until it satisfies `is_so`, and returns it.
    #[track_caller]
    pub fn wait_for_placement(&self, asked: usize, is_so: impl Fn(&Value) -> bool) -> Value {
        let polling = Polling::by_process();
        loop {
            let answer = self.http(asked).get("/api/v2/cluster/placement");
            if answer.status == 200 && is_so(&answer.json()) {
                return answer.json();
            }
            assert!(polling.pause(), "{}", answer.text());
        }
    }

    /// Moves a zone to these members, of which the first will lead it, and keeps it there.
    #[track_caller]
    pub fn move_zone(&self, zone: &str, to: &[usize]) {
        let addresses: Vec<_> = to.iter().map(|node| self.address(*node)).collect();
        let (request, polling) = (
            json!({"name": zone, "to": addresses}),
            Polling::by_process(),
        );
        loop {
            // On a busy machine, a member may be taken for down.
            let answer = self.http(to[0]).post("/api/v2/cluster/move", &request);
            if answer.status == 200 {
                return;
            }
            assert!(polling.pause(), "{}", answer.text());
        }
    }

    /// Registers a data folder that has not joined the cluster yet, and returns its index.
    pub fn add(&mut self, home: Home) -> usize {
        self.members.push(Member {
            process: None,
            home,
            host: new_host(),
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
        self.join_in(by, options, &[])
    }

    #[track_caller]
    fn join_in(&mut self, by: usize, options: &[&str], environment: &[(&str, &str)]) -> usize {
        let (token, new) = (
            run(&mut self.command(by, &["invite"])),
            self.add(Home::new()),
        );
        run(self
            .command(new, &["join", "--address", &self.address(new), &token])
            .args(options));
        self.start_with(new, environment);
        self.wait_until_up_to_date(by, new);
        new
    }

    /// Builds a `nexus-node cluster` command for a member's data folder.
    #[must_use]
    pub fn command(&self, node: usize, arguments: &[&str]) -> Command {
        self.home(node).cluster_command(arguments)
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
        let (address, mut environment) = (self.address(node), environment.to_vec());
        let for_sites = format!("{}:12100", self.members[node].host);
        if self.is_site {
            environment.push(("NEXUS_SITES_ADDRESS", &for_sites));
        }
        if let Some(url) = &self.database {
            environment.insert(0, ("NEXUS_OBJECT_STORE", "postgresql:"));
            environment.extend([
                ("NEXUS_METASTORE", &**url),
                ("NEXUS_CLUSTER_ADDRESS", &address),
            ]);
        }
        let process = self.home(node).launch_at(&self.doors(node), &environment);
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
