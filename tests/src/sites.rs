//! Runs several single nodes as the sites of shared zones, with links that a test can cut.

use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::{fs, io, thread};

use serde_json::Value;

use crate::cli::Cli;
use crate::node::{Home, Node};
use crate::polling::Polling;

/// Nodes that are named `a`, `b`, `c` and so on. They reach each other through proxies, whose
/// addresses survive a restart. Clients reach them directly.
pub struct Sites {
    nodes: Vec<Option<Node<'static>>>,
    homes: Vec<Home>,
    urls: Vec<String>,
    /// The addresses of Raft, which has its own connections.
    raft_addresses: Vec<String>,
    environment: Vec<(String, String)>,
    network: Arc<Mutex<Network>>,
}

#[derive(Default)]
struct Network {
    /// The process id and the address of each running node.
    running: Vec<Option<(u32, String)>>,
    cut: Vec<usize>,
    /// The connections that the proxies have accepted, each with the site that it leads to.
    connections: Vec<(usize, Weak<TcpStream>)>,
}

fn lock(network: &Mutex<Network>) -> MutexGuard<'_, Network> {
    network.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Sites {
    /// Starts `count` nodes that share nothing yet.
    #[must_use]
    pub fn start(count: usize) -> Self {
        Self::start_with(count, &[])
    }

    /// Like [`start`](Self::start), with extra environment variables for every node.
    #[must_use]
    pub fn start_with(count: usize, environment: &[(&str, &str)]) -> Self {
        let network = Arc::new(Mutex::new(Network {
            running: vec![None; count],
            ..Network::default()
        }));
        let mut sites = Self {
            nodes: (0..count).map(|_| None).collect(),
            homes: (0..count).map(|_| Home::new()).collect(),
            urls: (0..count)
                .map(|site| proxy(site, Arc::clone(&network)))
                .collect(),
            raft_addresses: (0..count)
                .map(|_| format!("{}:12100", crate::cluster::new_host()))
                .collect(),
            environment: environment
                .iter()
                .map(|it| (it.0.into(), it.1.into()))
                .collect(),
            network,
        };
        (0..count).for_each(|site| sites.restart(site));
        sites
    }

    /// Returns the name of a site.
    #[must_use]
    pub fn name(site: usize) -> String {
        char::from(b'a' + site as u8).to_string()
    }

    /// Returns the node of a site, which must be running.
    #[must_use]
    #[track_caller]
    pub fn node(&self, site: usize) -> &Node<'static> {
        self.nodes[site]
            .as_ref()
            .expect("the site should be running")
    }

    /// Returns the folder of a site.
    #[must_use]
    pub fn home(&self, site: usize) -> &Home {
        &self.homes[site]
    }

    /// Returns a `nexus` command runner with the admin key of a site's root zone.
    #[must_use]
    #[track_caller]
    pub fn cli(&self, site: usize) -> Cli {
        self.node(site).cli()
    }

    /// Kills the node of a site, if it is running.
    pub fn kill(&mut self, site: usize) {
        lock(&self.network).running[site] = None;
        self.nodes[site] = None;
    }

    /// Kills the node of a site, and starts it again.
    pub fn restart(&mut self, site: usize) {
        self.restart_with(site, &[]);
    }

    /// Like [`restart`](Self::restart), with extra environment variables for this start.
    pub fn restart_with(&mut self, site: usize, extra: &[(&str, &str)]) {
        self.kill(site);
        let mut environment = vec![
            ("NEXUS_PUBLIC_URL", &*self.urls[site]),
            ("NEXUS_SITES_ADDRESS", &*self.raft_addresses[site]),
        ];
        environment.extend(self.environment.iter().map(|it| (&*it.0, &*it.1)));
        environment.extend(extra);
        let node = self.homes[site].start_with(&environment).into_static();
        lock(&self.network).running[site] = Some((node.process().id(), node.address().to_owned()));
        self.nodes[site] = Some(node);
    }

    /// Cuts a site off from all others, in both directions. This does not affect the connections of Raft.
    pub fn cut(&self, site: usize) {
        let mut network = lock(&self.network);
        network.cut.push(site);
        for (to, connection) in &network.connections {
            if let Some(connection) = connection.upgrade().filter(|it| !network.allows(it, *to)) {
                let _ = connection.shutdown(Shutdown::Both);
            }
        }
    }

    /// Connects a site again.
    pub fn heal(&self, site: usize) {
        lock(&self.network).cut.retain(|it| *it != site);
    }

    /// Creates a zone at the first site, and mounts it at `/ZONE`.
    #[track_caller]
    pub fn create(&self, zone: &str, mode: &str) {
        self.cli(0)
            .ok(["zones", "create", zone, "--at", &format!("/{zone}")]);
        self.cli(0).ok(["zones", "consistency", zone, mode]);
    }

    /// Returns a new invitation from a site.
    #[must_use]
    #[track_caller]
    pub fn invite(&self, zone: &str, at: usize) -> String {
        let line = format!(
            "zones share /{zone} --replica --known-as {}",
            Self::name(at)
        );
        self.cli(at).ok(line.split(' ')).trim().to_owned()
    }

    /// Lets a site join at the invitation of the first site, and returns what the command printed.
    #[track_caller]
    pub fn join(&self, zone: &str, site: usize, flags: &[&str]) -> String {
        let (invitation, name, path) = (self.invite(zone, 0), Self::name(site), format!("/{zone}"));
        let mut words = vec!["zones", "join", &invitation];
        words.extend((!flags.contains(&"--witness")).then_some(&*path));
        words.extend(["--replica", "--known-as", &name]);
        self.cli(site).ok(words.iter().chain(flags))
    }

    /// Creates a zone, and lets all sites join it.
    #[track_caller]
    pub fn share(&self, zone: &str, mode: &str) {
        self.create(zone, mode);
        for site in 1..self.nodes.len() {
            self.join(zone, site, &[]);
        }
    }

    /// Waits until all copies have the changes of the running sites that mount the zone. It makes two
    /// rounds, because the first can merge texts.
    #[track_caller]
    pub fn settle(&self, zone: &str) {
        for node in self.nodes.iter().chain(&self.nodes).flatten() {
            let (polling, target) = (
                Polling::by_process(),
                format!("/api/v2/sites/wait?path=/{zone}&wait_ms=55000"),
            );
            let mut answer = node.http().get(&target);
            // An election interrupts the wait.
            while answer.status == 503 && polling.pause() {
                answer = node.http().get(&target);
            }
            assert!(
                matches!(answer.status, 200 | 404),
                "{}\n{}",
                answer.text(),
                node.http()
                    .get(&format!("/api/v2/sites?zone={zone}"))
                    .text()
            );
        }
    }

    /// Returns the status of a zone at a site.
    #[must_use]
    #[track_caller]
    pub fn status(&self, zone: &str, site: usize) -> Value {
        self.node(site)
            .http()
            .get(&format!("/api/v2/sites?zone={zone}"))
            .ok()
            .json()
    }
}

impl Drop for Sites {
    #[expect(clippy::print_stderr, reason = "the logs explain a failed test")]
    fn drop(&mut self) {
        for (site, node) in self
            .nodes
            .iter()
            .enumerate()
            .filter(|_| thread::panicking())
        {
            let log = node
                .as_ref()
                .map(|it| it.process().log())
                .unwrap_or_default();
            let lines = Vec::from_iter(log.lines());
            eprintln!(
                "--- site {}\n{}",
                Self::name(site),
                lines[lines.len().saturating_sub(30)..].join("\n")
            );
        }
    }
}

impl Network {
    fn allows(&self, connection: &TcpStream, to: usize) -> bool {
        self.cut.is_empty()
            || !self.cut.contains(&to)
                && self
                    .origin(connection)
                    .is_some_and(|from| !self.cut.contains(&from))
    }

    /// Returns the site whose process has the other end of a connection.
    fn origin(&self, connection: &TcpStream) -> Option<usize> {
        let ends = [connection.peer_addr().ok()?, connection.local_addr().ok()?];
        let ends = ends
            .map(|it| format!("0100007F:{:04X}", it.port()))
            .join(" ");
        let table = fs::read_to_string("/proc/net/tcp").ok()?;
        let inode = table
            .lines()
            .find(|it| it.contains(&ends))?
            .split_whitespace()
            .nth(9)?;
        let socket = std::path::PathBuf::from(format!("socket:[{inode}]"));
        self.running.iter().position(|node| {
            let files = node
                .iter()
                .flat_map(|it| fs::read_dir(format!("/proc/{}/fd", it.0)));
            files
                .flatten()
                .flatten()
                .any(|file| fs::read_link(file.path()).is_ok_and(|it| it == socket))
        })
    }
}

/// Starts the proxy in front of a site, and returns its URL.
fn proxy(site: usize, network: Arc<Mutex<Network>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port should be free");
    let url = format!(
        "http://{}",
        listener.local_addr().expect("the proxy listens")
    );
    thread::spawn(move || {
        for client in listener.incoming().flatten().map(Arc::new) {
            let mut network = lock(&network);
            let node = network.running[site]
                .as_ref()
                .filter(|_| network.allows(&client, site));
            let Some(Ok(server)) = node.map(|it| TcpStream::connect(&it.1).map(Arc::new)) else {
                continue;
            };
            network.connections.push((site, Arc::downgrade(&client)));
            for (from, to) in [(Arc::clone(&client), Arc::clone(&server)), (server, client)] {
                thread::spawn(move || {
                    let _ = to.set_nodelay(true);
                    let _ = io::copy(&mut &*from, &mut &*to);
                    let _ = to.shutdown(Shutdown::Both);
                });
            }
        }
    });
    url
}
