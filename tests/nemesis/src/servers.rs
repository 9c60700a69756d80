//! Runs the PostgreSQL, MinIO and Redis servers that the nodes share. Like a node, each server has
//! its own network namespace.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use crate::http::Connection;
use crate::install::Programs;
use crate::shell::{output, patiently};
use crate::{enclosure, network};

/// The user and group that run PostgreSQL, which refuses to run as root.
const NOBODY: u32 = 65_534;
const BUCKET: &str = "nexus";
const BUCKET_USER: &str = "nemesis";
const BUCKET_PASSWORD: &str = "nemesis-password";

/// A production mode. In both, contents are in S3, records in PostgreSQL and the cache in Redis.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Mode {
    /// The nodes replicate the metadata with Raft.
    Raft,
    /// The metadata is in PostgreSQL.
    Database,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Server {
    Database,
    Bucket,
    Cache,
}

impl Server {
    pub(crate) const ALL: [Self; 3] = [Self::Database, Self::Bucket, Self::Cache];

    /// The server's number in the network, which is above that of every node.
    pub(crate) fn host(self) -> usize {
        201 + self as usize
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Database => "postgres",
            Self::Bucket => "minio",
            Self::Cache => "redis",
        }
    }

    pub(crate) fn address(self) -> SocketAddr {
        let port = match self {
            Self::Database => 5432,
            Self::Bucket => 9000,
            Self::Cache => 6379,
        };
        (network::host(self.host()), port).into()
    }

    pub(crate) fn log(self) -> PathBuf {
        self.folder().with_extension("log")
    }

    fn folder(self) -> PathBuf {
        Path::new(enclosure::FOLDER).join(self.name())
    }

    /// Returns a command that runs the program named next, without the user's variables.
    fn command(self) -> Command {
        let mut command = network::at(self.host());
        command.current_dir(self.folder()).env_clear();
        command.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.env("HOME", self.folder());
        command
    }
}

/// Returns the variables that make a node keep its contents below a prefix in the bucket.
pub(crate) fn bucket(prefix: &str) -> Vec<(&'static str, String)> {
    let s3 = Server::Bucket.address();
    let options = format!("endpoint=http://{s3}&region=us-east-1&path_style=true");
    vec![
        (
            "NEXUS_OBJECT_STORE",
            format!("s3://{BUCKET}/{prefix}?{options}"),
        ),
        ("AWS_ACCESS_KEY_ID", BUCKET_USER.to_owned()),
        ("AWS_SECRET_ACCESS_KEY", BUCKET_PASSWORD.to_owned()),
    ]
}

/// Returns the variables that make a node use all servers.
pub(crate) fn settings(mode: Mode) -> Vec<(&'static str, String)> {
    let (mut settings, redis) = (bucket("contents"), Server::Cache.address());
    settings.extend([
        ("NEXUS_RECORD_STORE", database_url("nexus", "records")),
        ("NEXUS_RECORD_READER", database_url("reader", "records")),
        ("NEXUS_CACHE_STORE", format!("redis://{redis}")),
    ]);
    if mode == Mode::Database {
        settings.push(("NEXUS_METASTORE", database_url("nexus", "zones")));
    }
    settings
}

fn database_url(role: &str, database: &str) -> String {
    let address = Server::Database.address();
    format!("postgresql://{role}@{address}/{database}")
}

pub(crate) struct Servers {
    programs: Programs,
    running: BTreeMap<Server, Child>,
}

impl Servers {
    /// Starts the servers with an empty bucket and empty databases.
    pub(crate) fn create(programs: Programs) -> Result<Self> {
        let running = BTreeMap::new();
        let mut servers = Self { programs, running };
        for server in Server::ALL {
            network::attach(server.host())?;
            std::fs::create_dir(server.folder())?;
        }
        // MinIO treats each folder of its drive as a bucket.
        std::fs::create_dir_all(Server::Bucket.folder().join("data").join(BUCKET))?;
        let folder = Server::Database.folder();
        std::os::unix::fs::chown(&folder, Some(NOBODY), Some(NOBODY))?;
        let options = "-D data -A trust -U postgres -E UTF8 --no-locale --no-sync";
        output(servers.postgres("initdb").args(options.split(' ')))?;
        std::fs::write(
            folder.join("data/pg_hba.conf"),
            "host all all samenet trust\n",
        )?;
        servers.heal()?;
        servers.sql("CREATE ROLE nexus LOGIN; CREATE ROLE reader LOGIN")?;
        servers.sql("CREATE DATABASE zones OWNER nexus")?;
        servers.sql("CREATE DATABASE records OWNER nexus")?;
        Ok(servers)
    }

    /// Creates a database, and returns the variables that keep metadata and contents in it.
    pub(crate) fn new_database(&self, name: &str) -> Result<Vec<(&'static str, String)>> {
        self.sql(&format!("CREATE DATABASE {name} OWNER nexus"))?;
        Ok(vec![
            ("NEXUS_METASTORE", database_url("nexus", name)),
            ("NEXUS_OBJECT_STORE", "postgresql:".to_owned()),
        ])
    }

    /// Stops a server without a clean shutdown.
    pub(crate) fn crash(&mut self, server: Server) -> Result<()> {
        if let Some(mut process) = self.running.remove(&server) {
            // SIGKILL would leave the child processes of PostgreSQL running.
            let signal = match server {
                Server::Database => Signal::QUIT,
                Server::Bucket | Server::Cache => Signal::KILL,
            };
            kill_process(Pid::from_child(&process), signal)?;
            process.wait()?;
        }
        Ok(())
    }

    /// Reconnects all servers, starts those that are down, and waits until they respond.
    pub(crate) fn heal(&mut self) -> Result<()> {
        for server in Server::ALL {
            network::heal(server.host())?;
            if !self.running.contains_key(&server) {
                self.running.insert(server, self.start(server)?);
            }
            patiently(|| self.probe(server)).with_context(|| {
                let log = std::fs::read_to_string(server.log()).unwrap_or_default();
                format!("{log}{} does not respond", server.name())
            })?;
        }
        Ok(())
    }

    fn start(&self, server: Server) -> Result<Child> {
        let mut command = match server {
            Server::Database => {
                let mut postgres = self.postgres("postgres");
                postgres.args(["-D", "data", "-h", "0.0.0.0", "-k", "", "-N", "500"]);
                postgres
            }
            Server::Bucket => {
                let mut minio = server.command();
                minio.arg(&self.programs.minio).args(["server", "data"]);
                minio.envs([
                    ("MINIO_ROOT_USER", BUCKET_USER),
                    ("MINIO_ROOT_PASSWORD", BUCKET_PASSWORD),
                    ("MINIO_UPDATE", "off"),
                    ("MINIO_CALLHOME_ENABLE", "off"),
                    ("MINIO_BROWSER", "off"),
                ]);
                minio
            }
            Server::Cache => {
                let mut redis = server.command();
                redis.arg(&self.programs.redis);
                redis.args(["--protected-mode", "no", "--save", ""]);
                redis
            }
        };
        let log = File::options()
            .create(true)
            .append(true)
            .open(server.log())?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?);
        Ok(command.stderr(log).spawn()?)
    }

    fn probe(&self, server: Server) -> Result<()> {
        let (address, timeout) = (server.address(), Duration::from_secs(2));
        match server {
            Server::Database => self.sql("SELECT 1")?,
            Server::Bucket => {
                let mut connection = Connection::open(address, timeout)?;
                let status = connection
                    .ask("GET /minio/health/cluster", &[], b"")?
                    .status;
                ensure!(status == 200, "the health check returned {status}");
            }
            Server::Cache => drop(TcpStream::connect_timeout(&address, timeout)?),
        }
        Ok(())
    }

    fn postgres(&self, program: &str) -> Command {
        let (mut command, id) = (Server::Database.command(), NOBODY.to_string());
        command.args(["setpriv", "--clear-groups", "--reuid", &id, "--regid", &id]);
        command.arg(self.programs.postgres.join(program));
        command
    }

    fn sql(&self, statement: &str) -> Result<()> {
        let url = database_url("postgres", "postgres");
        output(self.postgres("psql").args(["-Xc", statement, &url])).map(drop)
    }
}
