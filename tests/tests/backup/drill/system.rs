//! A deployment on which the drill executes the commands of the manual.

use std::process::{Command, Output};

use nexus_testkit::postgres_server::PostgresServer;
use nexus_tests::{Home, Http, Polling, Process, WAIT_MAX, binary, new_host, run};

use crate::backup::bucket::S3;
use crate::backup::said;
use crate::buckets::CREDENTIALS;
use crate::tour::{read_page, shell_blocks};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Metadata {
    Disk,
    Raft,
    Postgres,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Contents {
    WithMetadata,
    Bucket,
}

/// Returns the commands below a heading of the page on backups, without their comments.
pub(super) fn manual(heading: &str) -> Vec<String> {
    let page = read_page("docs/operations/backup.md");
    let (_, rest) = page.split_once(&format!("# {heading}\n")).expect(heading);
    let blocks = shell_blocks(rest.split("\n##").next().unwrap()).concat();
    let lines = blocks
        .lines()
        .map(|line| line.split('#').next().unwrap().trim().to_owned());
    lines.filter(|line| !line.is_empty()).collect()
}

/// Two machines and their stores. Dropping the value loses them all.
pub(super) struct System {
    nodes: Vec<Process>,
    machines: [(Home, String); 2],
    metadata: Metadata,
    database: Option<PostgresServer>,
    bucket: Option<S3>,
    backups: String,
    pub(super) key: String,
}

impl System {
    /// Provides empty machines and stores, which see the folder `backups` as `/mnt/backups`.
    pub(super) fn new(metadata: Metadata, contents: Contents, backups: &str, key: &str) -> Self {
        Self {
            nodes: Vec::new(),
            machines: [(); 2].map(|()| (Home::new(), new_host())),
            metadata,
            database: (metadata == Metadata::Postgres).then(PostgresServer::start),
            bucket: (contents == Contents::Bucket).then(S3::start),
            backups: backups.to_owned(),
            key: key.to_owned(),
        }
    }

    /// Starts a deployment without data.
    pub(super) fn install(&mut self) {
        let mut said = String::new();
        if self.metadata == Metadata::Raft {
            said = run(&mut self.command(0, "nexus-node cluster init --address one:2027"));
        }
        self.start(0, "nexus-node");
        let key = |line: &str| line.trim().strip_prefix("admin key: ").map(str::to_owned);
        self.key = said
            .lines()
            .find_map(key)
            .unwrap_or_else(|| self.nodes[0].wait_for_line("the admin key", WAIT_MAX, key));
        self.add_member();
    }

    /// Starts the second node, if the deployment has several.
    pub(super) fn add_member(&mut self) {
        if self.metadata == Metadata::Raft {
            let token = self.ok("nexus-node cluster invite");
            self.ok_at(
                1,
                &format!("nexus-node cluster join --address two:2027 {token}"),
            );
        }
        if self.metadata != Metadata::Disk {
            self.start(1, "nexus-node");
        }
    }

    /// Executes commands of the manual on the first machine.
    pub(super) fn follow(&mut self, commands: Vec<String>) {
        for line in commands {
            if line.starts_with("nexus ") {
                self.ok(&line);
            } else if line
                .split(' ')
                .any(|word| matches!(word, "restore" | "cluster"))
            {
                run(&mut self.command(0, &line));
            } else {
                self.start(0, &line);
            }
        }
    }

    /// Repeats a command until it succeeds, because leaders change on a busy machine.
    #[track_caller]
    pub(super) fn ok(&self, line: &str) -> String {
        self.ok_at(0, line)
    }

    #[track_caller]
    fn ok_at(&self, machine: usize, line: &str) -> String {
        let polling = Polling::by_process();
        loop {
            let output = self.command(machine, line).output().unwrap();
            if output.status.success() {
                return String::from_utf8_lossy(&output.stdout).trim().to_owned();
            }
            assert!(polling.pause(), "{line}: {}", said(&output));
        }
    }

    pub(super) fn try_once(&self, line: &str) -> Output {
        self.command(0, line).output().unwrap()
    }

    /// Runs a backup command. It is repeated only while a leader changes, or twice if the machine
    /// was too busy to pause the zones in time.
    pub(super) fn back_up(&self, line: &str) {
        let (polling, mut missed_cuts) = (Polling::by_process(), 0);
        loop {
            let output = self.try_once(line);
            let words = said(&output);
            let may_repeat = match output.status.code() {
                Some(0) => return,
                Some(8) if words.contains("saved one by one") => {
                    missed_cuts += 1;
                    missed_cuts <= 2
                }
                _ if self.metadata == Metadata::Disk => false,
                Some(8) => words.contains("cannot be read and"),
                code => code == Some(7),
            };
            assert!(may_repeat && polling.pause(), "{line}: {words}");
        }
    }

    /// Splits a directory off, unless an earlier attempt has done so.
    pub(super) fn split(&self, path: &str) {
        let (line, polling) = (format!("nexus zones split {path}"), Polling::by_process());
        loop {
            let output = self.try_once(&line);
            if output.status.success() || self.ok("nexus zones mounts").contains(path) {
                return;
            }
            assert!(polling.pause(), "{line}: {}", said(&output));
        }
    }

    /// Returns a client of the node that started last.
    pub(super) fn http(&self) -> Http {
        Http::new(
            &format!("{}:12026", self.machines[self.nodes.len() - 1].1),
            &self.key,
        )
    }

    fn start(&mut self, machine: usize, line: &str) {
        let node = Process::start(&mut self.command(machine, line));
        node.wait_for_line("its address", WAIT_MAX, |line| line.find("listening on"));
        self.nodes.push(node);
    }

    /// Builds a command with the deployment's settings, and with the machine's paths and addresses.
    fn command(&self, machine: usize, line: &str) -> Command {
        let (home, host) = &self.machines[machine];
        let [clients, members] = [12026, 12027].map(|port| format!("{host}:{port}"));
        let words = Vec::from_iter(line.split_whitespace());
        let mut command = Command::new(binary(words[0]));
        command
            .env_clear()
            .env("HOME", home.folder())
            .current_dir(home.folder());
        command.args(words.windows(2).map(|pair| match (pair[0], pair[1]) {
            ("--listen", _) => clients.as_str(),
            ("--address", _) => members.as_str(),
            ("--data", folder) => folder.rsplit('/').next().unwrap(),
            (_, "/mnt/backups") => self.backups.as_str(),
            (_, word) => word,
        }));
        if words[0] == "nexus" {
            command
                .env("NEXUS_URL", format!("http://{clients}"))
                .env("NEXUS_API_KEY", &self.key);
            return command;
        }
        command
            .env("NEXUS_DATA", "nexus")
            .env("NEXUS_LISTEN", &clients);
        if let Some(database) = &self.database {
            command
                .env("NEXUS_METASTORE", database.uri("nexus"))
                .env("NEXUS_OBJECT_STORE", "postgresql:")
                .env("NEXUS_CLUSTER_ADDRESS", &members);
        }
        if let Some(bucket) = &self.bucket {
            command
                .envs(CREDENTIALS)
                .env("NEXUS_OBJECT_STORE", &bucket.store);
        }
        command
    }
}
