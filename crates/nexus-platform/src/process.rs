//! The process of a node: its signals, limits and surroundings.

use std::ffi::OsString;
use std::path::PathBuf;

use nexus_kernel::{Error, Result};
use rustix::process::{Resource, Rlimit, Signal as Number, getrlimit, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// SIGINT (Ctrl-C) and SIGTERM.
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// From now on they no longer end the process by themselves.
    pub fn new() -> Result<Self> {
        let listen = |kind| {
            signal(kind).map_err(|error| {
                Error::unavailable("signals cannot be received; see the cause")
                    .with("cause", &error)
                    .because(error)
            })
        };
        // A file at the size limit of this user then is a failed write, and not the end of the
        // process; nobody needs to hear of the signal itself.
        drop(listen(SignalKind::from_raw(Number::XFSZ.as_raw()))?);
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
        })
    }

    /// Waits for either.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
    }
}

/// Raises the limit of open files as far as this user may. Shells start programs with 1,024, for the sake
/// of old ones that use `select`.
pub fn raise_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum,
            ..limit
        },
    );
    if let Err(error) = raised {
        tracing::warn!(%error, "the limit of open files stays as it is");
    }
}

/// Finds a program beside this one, or on the PATH.
pub fn find_program(name: &str) -> Option<PathBuf> {
    let beside = std::env::current_exe()
        .ok()
        .map(|own| own.with_file_name(name));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).map(|folder| folder.join(name));
    std::path::absolute(beside.into_iter().chain(on_path).find(|it| it.is_file())?).ok()
}

/// What this machine calls itself.
pub fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

/// The value of a variable of this process.
pub fn variable(name: &str) -> Option<OsString> {
    match name {
        // A service often starts without `HOME`; the user database still has its home.
        "HOME" => std::env::home_dir().map(Into::into),
        _ => std::env::var_os(name),
    }
}
