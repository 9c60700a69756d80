//! Starts a node on an empty folder, and measures what it uses.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use nexus_peers::process::Process;

use crate::client::Client;

/// A `nexus-node` program and its settings.
#[derive(Clone, clap::Args)]
pub(crate) struct Program {
    /// An existing `nexus-node` program. Without this option, a release build is made.
    #[arg(
        long,
        value_name = "PROGRAM",
        default_value = "target/release/nexus-node"
    )]
    pub(crate) node: PathBuf,
    /// A setting of that node, such as memory.max=512MiB. This option can be repeated.
    #[arg(long = "set", value_name = "NAME=VALUE")]
    pub(crate) settings: Vec<String>,
}

/// Builds a command that inherits none of the user's settings, and dies with this process.
pub(crate) fn command(program: &Path) -> Command {
    let mut command = Command::new("setpriv");
    command.env_clear().stdin(Stdio::null());
    command.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command.args(["--pdeathsig", "KILL"]).arg(program);
    command
}

/// The exclusive use of a folder for results, logs and the data of nodes.
pub(crate) struct Folder {
    pub(crate) path: PathBuf,
    nodes: PathBuf,
    _lock: File,
}

impl Folder {
    /// Locks the folder, and removes the data that an earlier run left in it.
    pub(crate) fn claim(path: &Path) -> Result<Self> {
        let (shown, nodes) = (path.display(), path.join("tenants-data"));
        let lock = fs::create_dir_all(&nodes)
            .and_then(|()| File::create(path.join("tenants.lock")))
            .with_context(|| format!("could not write to {shown}; choose another --folder"))?;
        lock.try_lock()
            .with_context(|| format!("another run is using {shown}; choose another --folder"))?;
        fs::remove_dir_all(&nodes)
            .with_context(|| format!("could not remove {}", nodes.display()))?;
        Ok(Self {
            path: path.to_owned(),
            nodes,
            _lock: lock,
        })
    }

    /// Starts a node. The program's own settings override `settings`.
    pub(crate) fn start(&self, name: &str, program: &Program, settings: &[String]) -> Result<Node> {
        let data = Data {
            path: self.nodes.join(name),
            is_kept: false,
        };
        // A node parses documents with the `nexus-node` beside it, which must be the same build.
        let copy = data.path.join("nexus-node");
        fs::create_dir_all(&data.path)?;
        fs::canonicalize(&program.node)
            .and_then(|node| {
                fs::hard_link(&node, &copy).or_else(|_| fs::copy(&node, &copy).map(drop))
            })
            .with_context(|| format!("could not copy {}", program.node.display()))?;
        // The disk may still be busy freeing the data of the previous node.
        let synced = Command::new("sync")
            .arg("--file-system")
            .arg(&copy)
            .status()?;
        anyhow::ensure!(synced.success(), "could not flush {}", data.path.display());
        let mut command = command(&copy);
        command
            .args(["--listen", "127.0.0.1:0", "--data"])
            .arg(data.path.join("data"));
        for setting in settings.iter().chain(&program.settings) {
            command.args(["--set", setting]);
        }
        let mut process = Process::start(&self.path, name, &mut command)?;
        let admin = process.wait_until(|process| {
            let printed = process.printed();
            let after = |label| {
                let line = printed
                    .split_once(label)
                    .and_then(|it| it.1.split_once('\n'));
                line.with_context(|| format!("it has not printed `{label}`"))
            };
            let address = after("listening on http://")?.0.parse()?;
            Ok(Client::new(address, after("admin key: ")?.0))
        })?;
        Ok(Node {
            admin,
            process,
            data,
        })
    }
}

/// Dropping a node kills it and then removes its data.
pub(crate) struct Node {
    admin: Client,
    process: Process,
    data: Data,
}

struct Data {
    path: PathBuf,
    is_kept: bool,
}

impl Drop for Data {
    fn drop(&mut self) {
        if !self.is_kept {
            // The next run reports a folder that cannot be removed.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// What a node's process uses. Memory is in bytes.
pub(crate) struct Usage {
    pub(crate) resident: usize,
    /// The part of the resident memory that is not mapped from files.
    pub(crate) anonymous: usize,
    pub(crate) peak: usize,
    pub(crate) threads: usize,
    pub(crate) descriptors: usize,
    pub(crate) cpu_seconds: f64,
}

impl Node {
    /// Returns a client with the root zone's admin key.
    pub(crate) fn admin(&self) -> Client {
        self.admin.another()
    }

    pub(crate) fn keep_data(&mut self) {
        self.data.is_kept = true;
    }

    pub(crate) fn usage(&self) -> Result<Usage> {
        let process = PathBuf::from(format!("/proc/{}", self.process.id()));
        let status = fs::read_to_string(process.join("status"))?;
        let stat = fs::read_to_string(process.join("stat"))?;
        let number = |text: &str, label: &str, index| -> Result<usize> {
            let word = text
                .rsplit_once(label)
                .and_then(|it| it.1.split_whitespace().nth(index));
            Ok(word.context("the node has exited")?.parse()?)
        };
        Ok(Usage {
            resident: number(&status, "VmRSS:", 0)? << 10,
            anonymous: number(&status, "RssAnon:", 0)? << 10,
            peak: number(&status, "VmHWM:", 0)? << 10,
            threads: number(&status, "Threads:", 0)?,
            descriptors: fs::read_dir(process.join("fd"))?.count(),
            cpu_seconds: (number(&stat, ")", 11)? + number(&stat, ")", 12)?) as f64 / 100.0,
        })
    }

    /// Returns the allocated bytes of each file, by its path in the data folder. A file that the
    /// node deletes meanwhile is left out.
    pub(crate) fn files(&self) -> BTreeMap<PathBuf, usize> {
        let (mut files, mut folders) = (BTreeMap::new(), vec![PathBuf::from("data")]);
        while let Some(folder) = folders.pop() {
            for entry in self
                .data
                .path
                .join(&folder)
                .read_dir()
                .into_iter()
                .flatten()
                .flatten()
            {
                let Ok(metadata) = entry.metadata() else {
                    continue;
                };
                let path = folder.join(entry.file_name());
                folders.extend(metadata.is_dir().then(|| path.clone()));
                files.insert(path, metadata.blocks() as usize * 512);
            }
        }
        files
    }
}
