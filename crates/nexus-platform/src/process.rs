//! Process-level helpers for a node: signals, resource limits, the host name and environment
//! variables.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use rustix::process::{Resource, Rlimit, Signal as Number, getrlimit, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Receives SIGINT (Ctrl-C) and SIGTERM.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Installs the signal handlers. After this call, the signals no longer terminate the process.
    pub fn new() -> Result<Self> {
        let listen = |kind| {
            signal(kind).map_err(|error| {
                Error::unavailable("cannot install signal handlers")
                    .with("cause", &error)
                    .because(error)
            })
        };
        // With SIGXFSZ handled, reaching the file size limit fails the write instead of terminating
        // the process. The signal itself is ignored.
        drop(listen(SignalKind::from_raw(Number::XFSZ.as_raw()))?);
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Waits for the next SIGINT or SIGTERM.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Raises the soft limit on open files to the hard limit. Shells start programs with a soft limit
/// of 1,024, for compatibility with programs that use `select`.
pub fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    // macOS reports no hard limit, but may refuse more than its `OPEN_MAX`.
    let most = cfg!(target_os = "macos").then(|| limit.current.unwrap_or(0).max(10_240));
    let raised = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum.or(most),
            ..limit
        },
    );
    if let Err(error) = raised {
        tracing::warn!(%error, "cannot raise the limit on open files");
    }
}

/// Finds a program in the same folder as the running program, or on the PATH.
pub fn find_program(name: &str) -> Option<PathBuf> {
    let beside = std::env::current_exe()
        .ok()
        .map(|own| own.with_file_name(name));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|folder| folder.join(name));
    std::path::absolute(beside.into_iter().chain(on_path).find(|it| it.is_file())?).ok()
}

/// Returns this machine's host name.
pub fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

/// Identifies a folder until the machine restarts. A copy of the folder or of the machine's disk gives
/// another result.
pub fn place_of(folder: &Path) -> Option<String> {
    let boot = boot_id().unwrap_or_else(host_name);
    let folder = folder.metadata().ok()?;
    Some(format!("{} {} {}", boot.trim(), folder.dev(), folder.ino()))
}

fn boot_id() -> Option<String> {
    if cfg!(target_os = "linux") {
        return std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok();
    }
    let mut sysctl = std::process::Command::new("/usr/sbin/sysctl");
    let answer = sysctl.args(["-n", "kern.bootsessionuuid"]).output().ok()?;
    String::from_utf8(answer.stdout)
        .ok()
        .filter(|_| answer.status.success())
}

/// Returns the value of an environment variable.
pub fn variable(name: &str) -> Option<OsString> {
    match name {
        // A service often starts without `HOME`, so fall back to the home folder in the user
        // database.
        "HOME" => std::env::home_dir().map(Into::into),
        _ => std::env::var_os(name),
    }
}
