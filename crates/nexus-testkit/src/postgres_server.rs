//! A real server of PostgreSQL on a free port of this machine.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::redis_server::free_port;

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;
/// Others may take a free port before the server does.
const TRIES: usize = 20;

/// Has the database `postgres`, its owner `nexus`, the role `reader` without rights, and the superuser
/// `boss`. Gone when dropped. Every method panics when it fails.
pub struct PostgresServer {
    port: u16,
    process: Option<Child>,
    folder: TempDir,
}

impl PostgresServer {
    /// One that answers.
    #[must_use]
    pub fn start() -> Self {
        let folder = TempDir::new().unwrap();
        if folder.path().metadata().unwrap().uid() == 0 {
            std::os::unix::fs::chown(folder.path(), Some(NOBODY), Some(NOBODY)).unwrap();
        }
        let mut server = Self {
            port: 0,
            process: None,
            folder,
        };
        let new = [
            "-D",
            "data",
            "-A",
            "trust",
            "-U",
            "boss",
            "-E",
            "UTF8",
            "--no-locale",
            "--no-sync",
        ];
        output(server.command("initdb").args(new));
        let started = (0..TRIES).any(|_| {
            server.port = free_port();
            server.launch()
        });
        assert!(started, "the server finds a port");
        server.psql("boss", "CREATE ROLE nexus LOGIN; CREATE ROLE reader LOGIN; ALTER DATABASE postgres OWNER TO nexus; REVOKE CREATE ON SCHEMA public FROM PUBLIC; GRANT CREATE ON SCHEMA public TO nexus");
        server
    }

    /// Its address for a role.
    #[must_use]
    pub fn uri(&self, role: &str) -> String {
        uri(role, self.port)
    }

    /// The port on which it listens.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Starts a real PgBouncer in front of the server. `settings` are lines of its section `[pgbouncer]`.
    #[must_use]
    pub fn pgbouncer(&self, settings: &str) -> PgBouncer {
        let users = ["nexus", "reader"].map(|role| format!("\"{role}\" \"\"\n"));
        std::fs::write(self.folder.path().join("users.txt"), users.concat()).unwrap();
        let launch = |_| {
            let (port, server) = (free_port(), self.port);
            let file = format!("pgbouncer-{port}.ini");
            let ini = format!(
                "[databases]\npostgres = host=127.0.0.1 port={server}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
                 listen_port = {port}\nunix_socket_dir =\nauth_type = trust\nauth_file = users.txt\n{settings}\n"
            );
            std::fs::write(self.folder.path().join(&file), ini).unwrap();
            let mut command = self.command("pgbouncer");
            let process = command.arg(file).stderr(Stdio::piped()).spawn();
            let process = process.expect("PgBouncer is missing: run `cargo xtask setup`");
            let mut pooler = PgBouncer { port, process };
            logs(&mut pooler.process, "process up").then_some(pooler)
        };
        (0..TRIES).find_map(launch).expect("PgBouncer finds a port")
    }

    /// What `psql` prints: a line for each row, with `|` between values.
    pub fn psql(&self, role: &str, sql: &str) -> String {
        output(
            self.command("psql")
                .args(["-XAtq", "-c", sql, &self.uri(role)]),
        )
    }

    /// Ends it as a crash does.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            _ = self
                .command("pg_ctl")
                .args(["kill", "QUIT", &process.id().to_string()])
                .status();
            _ = process.wait();
        }
    }

    /// Starts it again where it was.
    pub fn restart(&mut self) {
        assert!((0..TRIES).any(|_| self.launch()), "the port is free");
    }

    fn launch(&mut self) -> bool {
        let mut command = self.command("postgres");
        command.args([
            "-D",
            "data",
            "-h",
            "127.0.0.1",
            "-k",
            "",
            "-p",
            &self.port.to_string(),
        ]);
        let process = self
            .process
            .insert(command.stderr(Stdio::piped()).spawn().unwrap());
        logs(process, "ready to accept connections")
    }

    fn command(&self, name: &str) -> Command {
        let owner = self.folder.path().metadata().unwrap();
        let mut command = Command::new(program(name));
        command.current_dir(self.folder.path()).env("LC_ALL", "C");
        command.uid(owner.uid()).gid(owner.gid());
        command
    }
}

impl Drop for PostgresServer {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A pooler in front of a [`PostgresServer`]. Gone when dropped.
pub struct PgBouncer {
    port: u16,
    process: Child,
}

impl PgBouncer {
    /// Its address for a role.
    #[must_use]
    pub fn uri(&self, role: &str) -> String {
        uri(role, self.port)
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

/// The address of the database `postgres` on a port of this machine.
#[must_use]
pub fn uri(role: &str, port: u16) -> String {
    format!("postgresql://{role}@127.0.0.1:{port}/postgres")
}

/// Waits until the process logs `words`. False if it ends first.
fn logs(process: &mut Child, words: &str) -> bool {
    let mut lines = BufReader::new(process.stderr.take().unwrap())
        .lines()
        .map_while(Result::ok);
    let found = lines.any(|line| line.contains(words));
    // It would wait for a reader of its log.
    std::thread::spawn(move || lines.count());
    found
}

/// Debian keeps the server's programs off the `PATH`.
fn program(name: &str) -> PathBuf {
    let versions = Path::new("/usr/lib/postgresql")
        .read_dir()
        .into_iter()
        .flatten()
        .flatten();
    let found = versions.map(|version| version.path().join("bin").join(name));
    found
        .chain([Path::new("/usr/sbin").join(name)])
        .filter(|program| program.exists())
        .max()
        .unwrap_or_else(|| name.into())
}

fn output(command: &mut Command) -> String {
    let done = command
        .output()
        .expect("PostgreSQL is missing: run `cargo xtask setup`");
    assert!(
        done.status.success(),
        "{}",
        String::from_utf8_lossy(&done.stderr)
    );
    String::from_utf8(done.stdout)
        .unwrap()
        .trim_end()
        .to_owned()
}
