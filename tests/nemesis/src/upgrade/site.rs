//! A single node on loopback, used through the `nexus` program of its own version.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::cluster::{self, admin_key};
use crate::enclosure::FOLDER;
use crate::shell::{output, patiently};

pub(super) struct Site {
    pub(super) name: &'static str,
    /// The node program that the next start uses.
    pub(super) program: PathBuf,
    number: usize,
    key: String,
    process: Option<Child>,
}

impl Site {
    pub(super) fn found(name: &'static str, program: &Path, number: usize) -> Result<Self> {
        ensure!(
            program.with_file_name("nexus").exists(),
            "`nexus` must be in the same folder as {}",
            program.display()
        );
        let mut site = Self {
            name,
            program: program.to_owned(),
            number,
            key: String::new(),
            process: None,
        };
        site.start()?;
        Ok(site)
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", 3000 + self.number)
    }

    pub(super) fn start(&mut self) -> Result<()> {
        let (path, address) = (cluster::log(self.number), self.address());
        let log = File::options().create(true).append(true).open(&path)?;
        let raft = format!("127.0.0.1:{}", 4000 + 100 * self.number);
        let mut command = Command::new(&self.program);
        command.env_clear().env("HOME", FOLDER);
        command.env("NEXUS_PUBLIC_URL", format!("http://{address}"));
        command.env("NEXUS_SITES_ADDRESS", raft);
        command.arg("--data").arg(cluster::data(self.number));
        command.args(["--listen", &address]);
        command.stdin(Stdio::null()).stdout(log.try_clone()?);
        self.process = Some(command.stderr(log).spawn()?);
        self.key = patiently(|| admin_key(&fs::read_to_string(&path)?))?;
        patiently(|| self.run("ls /")).map(drop)
    }

    pub(super) fn stop(&mut self) -> Result<()> {
        let name = self.name;
        let mut process = self.process.take().context("the site is not running")?;
        kill_process(Pid::from_child(&process), Signal::TERM)?;
        let status = patiently(|| process.try_wait()?.context("the site does not stop"))?;
        ensure!(status.success(), "{name} stopped with {status}");
        Ok(())
    }

    /// Builds a `nexus` command from arguments that contain no spaces.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(self.program.with_file_name("nexus"));
        command.args(line.split(' '));
        command.env_clear().env("HOME", FOLDER);
        command.env("NEXUS_URL", format!("http://{}", self.address()));
        command.env("NEXUS_API_KEY", &self.key);
        command
    }

    /// Returns a command's output, and fails if the command fails.
    pub(super) fn run(&self, line: &str) -> Result<String> {
        let printed = output(&mut self.command(line));
        let printed = printed.with_context(|| format!("at {}", self.name))?;
        Ok(printed.trim().to_owned())
    }

    /// Fails unless a command exits with `status`. Returns its messages.
    pub(super) fn exits(&self, status: i32, line: &str) -> Result<String> {
        let ended = self.command(line).output()?;
        let (found, said) = (ended.status, String::from_utf8_lossy(&ended.stderr));
        ensure!(
            found.code() == Some(status),
            "`nexus {line:.80}` at {} ended with {found} instead of {status}: {said}",
            self.name
        );
        Ok(said.into_owned())
    }

    pub(super) fn has(&self, path: &str, content: &str) -> Result<()> {
        let found = self.run(&format!("cat {path}"))?;
        ensure!(
            found == content,
            "{path} at {} is {found:?} instead of {content:?}",
            self.name
        );
        Ok(())
    }

    /// Returns the path and the losing version of each conflict at or below `path`.
    pub(super) fn conflicts(&self, path: &str) -> Result<Vec<(String, Value)>> {
        let mut conflicts = Vec::new();
        for line in self.run(&format!("conflicts {path} --json"))?.lines() {
            let conflict: Value = serde_json::from_str(line)?;
            let path = conflict["path"].as_str();
            let path = path.context("a conflict has no path")?.to_owned();
            conflicts.push((path, conflict["version"].clone()));
        }
        Ok(conflicts)
    }

    /// Returns the content of a file, followed by those of its conflicts.
    pub(super) fn contents(&self, path: &str) -> Result<Vec<String>> {
        let mut contents = vec![self.run(&format!("cat {path}"))?];
        for (path, version) in self.conflicts(path)? {
            contents.push(self.run(&format!("cat {path} --version {version}"))?);
        }
        Ok(contents)
    }
}
