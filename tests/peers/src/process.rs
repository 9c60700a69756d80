//! Runs other programs, and waits for them.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process_group};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a program and returns its standard output. Fails if the program fails.
pub fn output(command: &mut Command) -> Result<String> {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let line = Vec::from_iter(words.map(|word| word.to_string_lossy())).join(" ");
    let ended = command.output();
    let ended = ended.with_context(|| format!("could not start `{line}`"))?;
    let (status, errors) = (ended.status, String::from_utf8_lossy(&ended.stderr));
    ensure!(status.success(), "`{line}`: {status}: {}", errors.trim());
    Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
}

#[expect(
    clippy::disallowed_methods,
    reason = "delays and polling intervals have a fixed duration"
)]
pub fn pause(time: Duration) {
    std::thread::sleep(time);
}

/// A program that runs in the background. Dropping the value kills it and its children.
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts a program. Its output replaces the log of the last process with this name.
    pub fn start(logs: &Path, name: &str, command: &mut Command) -> Result<Self> {
        let log = logs.join(format!("{name}.log"));
        let file = File::create(&log);
        let file = file.with_context(|| format!("could not create {}", log.display()))?;
        command.stdout(file.try_clone()?).stderr(file);
        let child = command.process_group(0).spawn();
        Ok(Self {
            name: name.to_owned(),
            child: child.with_context(|| format!("could not start {name}"))?,
            log,
        })
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the most bytes that the process has had in memory at once.
    pub fn peak_memory(&self) -> Result<usize> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<usize>().ok());
        Ok(kib.with_context(|| self.failure("has ended"))? << 10)
    }

    /// Returns what the process has printed so far.
    pub fn printed(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// Repeats `check` until it succeeds. Fails if the process exits first, or after a minute.
    pub fn wait_until<T>(&mut self, mut check: impl FnMut(&Self) -> Result<T>) -> Result<T> {
        let start = Instant::now();
        loop {
            let error = match check(self) {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            if let Some(status) = self.child.try_wait()? {
                bail!(self.failure(&format!("ended before it was ready ({status})")));
            }
            if start.elapsed() > TIMEOUT {
                bail!(self.failure(&format!("was not ready after {TIMEOUT:?} ({error:#})")));
            }
            pause(Duration::from_millis(50));
        }
    }

    /// Waits until the process exits by itself, and fails unless it succeeds.
    pub fn wait_for_exit(&mut self) -> Result<()> {
        let start = Instant::now();
        while start.elapsed() < TIMEOUT {
            match self.child.try_wait()? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => bail!(self.failure(&format!("failed ({status})"))),
                None => pause(Duration::from_millis(10)),
            }
        }
        bail!(self.failure(&format!("did not exit within {TIMEOUT:?}")))
    }

    fn failure(&self, what: &str) -> String {
        let printed = self.printed();
        let lines: Vec<_> = printed.lines().collect();
        let last = lines[lines.len().saturating_sub(5)..].join("\n");
        let (name, log) = (&self.name, self.log.display());
        format!("{name} {what}; its log {log} ends with:\n{last}")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) {
            let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
            let _ = self.child.wait();
        }
    }
}
