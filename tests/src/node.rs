//! Runs the real `nexus-node` in end-to-end tests.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::OnceLock;

use nexus_client::Client;
use nexus_testkit::postgres_server::PostgresServer;
use tempfile::TempDir;

use crate::cli::Cli;
use crate::cluster::{Cluster, new_host};
use crate::http::Http;
use crate::mounted::take_away;
use crate::places::{Place, ZoneMount};
use crate::process::{Process, WAIT_MAX};
use crate::tools::{SYSTEM_PATH, binary};

/// A temporary folder for a node's data. It outlives the node, so that a test can restart the node
/// on the same data.
pub struct Home {
    folder: TempDir,
    admin_key: OnceLock<String>,
    /// The mount in which a test that is run again works.
    pub(crate) mounted_zone: OnceLock<ZoneMount>,
    /// The other members, if the node is the first of a cluster.
    others: OnceLock<Cluster>,
    /// The record store, in a test that is run again on PostgreSQL.
    records: OnceLock<PostgresServer>,
}

impl Home {
    /// Creates an empty folder.
    #[must_use]
    #[expect(clippy::new_without_default, reason = "it creates a folder on disk")]
    pub fn new() -> Self {
        let folder = TempDir::with_prefix("nexus-test-").expect("the temporary folder is writable");
        Self {
            folder,
            admin_key: OnceLock::new(),
            mounted_zone: OnceLock::new(),
            others: OnceLock::new(),
            records: OnceLock::new(),
        }
    }

    /// Records the admin key for data that was copied in from elsewhere. A node prints the key only
    /// when it creates it.
    pub fn knows_admin_key(&self, key: &str) {
        let known = self.admin_key.set(key.to_owned());
        known.expect("the admin key should not be known yet");
    }

    /// Returns the node's working folder, which contains the data folder.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the node's data folder.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.folder().join("data")
    }

    /// Starts a node and waits until it listens.
    #[track_caller]
    pub fn start(&self) -> Node<'_> {
        self.start_with(&[])
    }

    /// Starts a node with extra `NEXUS_…` environment variables and waits until it listens.
    #[track_caller]
    pub fn start_with(&self, environment: &[(&str, &str)]) -> Node<'_> {
        let is_member = matches!(Place::current(), Some(Place::Cluster | Place::MemberMount));
        match is_member && !self.data().exists() {
            true => self.start_in_cluster(environment),
            false => self.wait_for(self.launch(environment)),
        }
    }

    /// Starts the node as the first of three members. New zones go to the other two first.
    #[track_caller]
    fn start_in_cluster(&self, environment: &[(&str, &str)]) -> Node<'_> {
        let address = format!("{}:12027", new_host());
        let said = crate::run(&mut self.cluster_command(&["init", "--address", &address]));
        self.knows_admin_key(
            &said
                .lines()
                .find_map(admin_key)
                .expect("`cluster init` should print a key"),
        );
        let node = self.wait_for(self.launch(environment));
        self.others
            .get_or_init(|| Cluster::beside(self, environment));
        node
    }

    /// Builds a `nexus-node cluster` command for the data folder.
    pub(crate) fn cluster_command(&self, arguments: &[&str]) -> Command {
        let mut command = bare(&binary("nexus-node"), self.folder());
        command
            .arg("--data")
            .arg(self.data())
            .arg("cluster")
            .args(arguments);
        command
    }

    /// Starts a node through a wrapper program that prepares the environment and then executes the
    /// node. Waits until the node listens.
    #[track_caller]
    pub fn start_through(&self, wrapper: &[&str]) -> Node<'_> {
        let (program, arguments) = wrapper
            .split_first()
            .expect("the wrapper should name a program");
        let mut command = bare(Path::new(program), self.folder());
        command.args(arguments).arg(binary("nexus-node"));
        command.env("PATH", SYSTEM_PATH);
        self.wait_for(Process::start(self.arguments(&mut command, ANY_PORT)))
    }

    /// Starts a node without waiting for it to become ready.
    #[track_caller]
    pub fn launch(&self, environment: &[(&str, &str)]) -> Process {
        self.launch_at(ANY_PORT, environment)
    }

    /// Starts a node that listens on `address`, without waiting for it to become ready.
    #[track_caller]
    pub fn launch_at(&self, address: &str, environment: &[(&str, &str)]) -> Process {
        let mut command = bare(&binary("nexus-node"), self.folder());
        if Place::current() == Some(Place::Postgres) {
            let server = self.records.get_or_init(|| {
                let server = PostgresServer::start_with_pgvector();
                server.psql(
                    "boss",
                    "CREATE EXTENSION vector; ALTER ROLE nexus CREATEROLE",
                );
                server
            });
            command
                .env("NEXUS_RECORD_STORE", server.uri("nexus"))
                .env("NEXUS_RECORD_READER", server.uri("reader"))
                .env("NEXUS_RECORD_ZONES", "all");
        }
        command.envs(environment.iter().copied());
        Process::start(self.arguments(&mut command, address))
    }

    fn arguments<'command>(
        &self,
        command: &'command mut Command,
        address: &str,
    ) -> &'command mut Command {
        command
            .arg("--data")
            .arg(self.data())
            .args(["--listen", address])
    }

    #[track_caller]
    fn wait_for(&self, process: Process) -> Node<'_> {
        let url = process.wait_for_line("its listening address", WAIT_MAX, listening_at);
        // The node prints the key only at its first start, before it listens.
        let key = self
            .admin_key
            .get_or_init(|| process.wait_for_line("the admin key", WAIT_MAX, admin_key));
        Node { process, url, key }
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        take_away(&self.mount_point());
    }
}

const ANY_PORT: &str = "127.0.0.1:0";

/// A running node. Dropping the value kills the process.
pub struct Node<'home> {
    process: Process,
    url: String,
    key: &'home str,
}

impl Node<'_> {
    /// Returns a node that can be stored beside its home.
    pub(crate) fn into_static(self) -> Node<'static> {
        Node {
            process: self.process,
            url: self.url,
            key: self.key.to_owned().leak(),
        }
    }

    /// Returns the node's URL, such as `http://127.0.0.1:PORT`.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the node's address, such as `127.0.0.1:PORT`.
    #[must_use]
    pub fn address(&self) -> &str {
        let parts = self.url.split_once("://");
        parts.expect("the node's URL should have a scheme").1
    }

    /// Returns the fingerprint of the TLS certificate, which the node prints at startup.
    #[must_use]
    #[track_caller]
    pub fn fingerprint(&self) -> String {
        let said = |line: &str| line.strip_prefix("fingerprint: ").map(str::to_owned);
        self.process
            .wait_for_line("its fingerprint", WAIT_MAX, said)
    }

    /// Returns the admin key that the node printed at its first start.
    #[must_use]
    pub fn key(&self) -> &str {
        self.key
    }

    /// Returns the most resident memory that the node has had, in bytes.
    #[must_use]
    pub fn peak_memory(&self) -> u64 {
        self.process.peak_memory()
    }

    /// Returns the node's process, which gives access to its output and its ID.
    #[must_use]
    pub fn process(&self) -> &Process {
        &self.process
    }

    /// Returns a `nexus` command runner for this node that uses the admin key.
    #[must_use]
    pub fn cli(&self) -> Cli {
        Cli::new(&self.url, self.key)
    }

    /// Returns a `nexus` command runner for this node that uses `key`.
    #[must_use]
    pub fn cli_with(&self, key: &str) -> Cli {
        Cli::new(&self.url, key)
    }

    /// Returns an HTTP client that uses the admin key.
    #[must_use]
    pub fn http(&self) -> Http {
        Http::new(self.address(), self.key)
    }

    /// Returns a gRPC client that uses the admin key, on a new connection.
    pub async fn client(&self) -> Client {
        self.client_with(self.key).await
    }

    /// Returns a gRPC client that uses `key`, on a new connection.
    pub async fn client_with(&self, key: &str) -> Client {
        let client = Client::connect(&self.url, key).await;
        client.expect("connecting to a listening node should succeed")
    }

    /// Kills the node with SIGKILL, to simulate a crash.
    #[track_caller]
    pub fn kill(self) {
        self.process.kill();
    }

    /// Sends SIGTERM to the node and waits until it exits.
    #[track_caller]
    pub fn stop(self) -> ExitStatus {
        self.process.terminate()
    }

    /// Waits until the node exits. The caller must already have requested the shutdown.
    #[track_caller]
    pub fn wait_for_end(self) -> ExitStatus {
        self.process.wait_for_end(WAIT_MAX)
    }
}

/// Builds a command that does not inherit the environment of the test process.
pub(crate) fn bare(program: &Path, home: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .env_clear()
        .env("HOME", home)
        .env("RUST_BACKTRACE", "1")
        .current_dir(home);
    command
}

fn listening_at(line: &str) -> Option<String> {
    line.trim()
        .strip_prefix("listening on ")
        .map(|url| url.trim_end_matches('/').to_owned())
}

pub(crate) fn admin_key(line: &str) -> Option<String> {
    line.trim().strip_prefix("admin key: ").map(str::to_owned)
}
