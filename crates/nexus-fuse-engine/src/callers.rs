//! Identifies the program and session behind a request from its process id, so that the operation
//! log can attribute the change.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use crate::mounted::Core;
use crate::volume::Caller;

/// The environment variable that names an agent's session.
const SESSION_VARIABLE: &[u8] = b"NEXUS_SESSION=";
/// The same limit as for the session header of the other protocols.
const SESSION_BYTES_MAX: usize = 128;
/// How long the identity of a process is cached. Process ids are reused, and a process can execute
/// another program.
const KNOWN_FOR: Duration = Duration::from_millis(100);
/// The maximum number of cached processes.
const KNOWN_MAX: usize = 1024;
/// How long, and how often, to wait for the identity of a process. `/proc` responds immediately unless
/// the process is blocked in a request to this mount, but a busy machine may not run the reader at once.
const PROC_TIMEOUT: Duration = Duration::from_millis(50);
const PROC_WAITS_MAX: usize = 40;
const STATUS_BYTES_MAX: u64 = 4 << 10;
const ENVIRONMENT_BYTES_MAX: u64 = 256 << 10;

/// A cache of recent callers, each with the `Core` that attributes changes to it.
#[derive(Default)]
pub(crate) struct Callers(Mutex<HashMap<u32, (Instant, Arc<Core>)>>);

impl Callers {
    /// Returns a `Core` that attributes changes to the process, or `core` itself if the process
    /// cannot be identified.
    pub(crate) async fn acting(&self, core: Arc<Core>, pid: u32) -> Arc<Core> {
        // The caller is not visible in this process's PID namespace.
        if pid == 0 {
            return core;
        }
        if let Some(known) = self.known(pid) {
            return known;
        }
        let caller = identify(pid).await;
        let acting = match caller == Caller::default() {
            true => core,
            false => Arc::new(core.acting_for(&caller)),
        };
        self.remember(pid, Arc::clone(&acting));
        acting
    }

    fn known(&self, pid: u32) -> Option<Arc<Core>> {
        let known = self.0.lock();
        let (since, acting) = known.get(&pid)?;
        (since.elapsed() < KNOWN_FOR).then(|| Arc::clone(acting))
    }

    fn remember(&self, pid: u32, acting: Arc<Core>) {
        let mut known = self.0.lock();
        if known.len() >= KNOWN_MAX {
            known.retain(|_, (since, _)| since.elapsed() < KNOWN_FOR);
        }
        if known.len() < KNOWN_MAX {
            known.insert(pid, (Instant::now(), acting));
        }
    }
}

/// Identifies a process on a blocking thread. Its environment cannot be read while its memory map
/// is being changed, and that change may be waiting for this mount.
async fn identify(pid: u32) -> Caller {
    let reader = Arc::new(OnceLock::new());
    let started = Arc::clone(&reader);
    let mut reading = spawn_blocking(move || {
        _ = started.set(own_thread());
        caller(pid)
    });
    for _ in 0..PROC_WAITS_MAX {
        match timeout(PROC_TIMEOUT, &mut reading).await {
            Ok(Ok(caller)) => return caller,
            Err(_) if !reader.get().copied().flatten().is_some_and(is_blocked) => {}
            _ => break,
        }
    }
    tracing::debug!(pid, "cannot identify the calling program");
    Caller::default()
}

fn own_thread() -> Option<u32> {
    let folder = std::fs::read_link("/proc/thread-self").ok()?;
    folder.file_name()?.to_str()?.parse().ok()
}

/// Returns whether a thread waits inside the kernel, as it does for another process's memory map.
fn is_blocked(thread: u32) -> bool {
    read(thread, "status", STATUS_BYTES_MAX)
        .is_ok_and(|status| String::from_utf8_lossy(&status).contains("State:\tD"))
}

/// Reads the name and session of a process. Either may be missing, because the process may have
/// exited or its environment may be unreadable.
fn caller(pid: u32) -> Caller {
    let Ok(status) = read(pid, "status", STATUS_BYTES_MAX) else {
        return Caller::default();
    };
    // Use the name of the process, because a thread can have a different one.
    let process = thread_group(&status).unwrap_or(pid);
    let program = read(process, "comm", STATUS_BYTES_MAX).ok();
    let program = program.map(|name| String::from_utf8_lossy(&name).trim_end().into());
    let environment = read(process, "environ", ENVIRONMENT_BYTES_MAX);
    let session = environment.ok().and_then(|all| session(&all));
    Caller { session, program }
}

fn thread_group(status: &[u8]) -> Option<u32> {
    let lines = status.split(|byte| *byte == b'\n');
    let group = lines
        .filter_map(|line| line.strip_prefix(b"Tgid:"))
        .next()?;
    std::str::from_utf8(group).ok()?.trim().parse().ok()
}

/// Returns the session named in an environment, if the other protocols would also accept that name.
fn session(environment: &[u8]) -> Option<Arc<str>> {
    let mut variables = environment.split(|byte| *byte == 0);
    let value = variables.find_map(|variable| variable.strip_prefix(SESSION_VARIABLE))?;
    let printable = |byte: &u8| *byte == b'\t' || (b' '..=b'~').contains(byte);
    if value.is_empty() {
        return None;
    }
    if value.len() > SESSION_BYTES_MAX || !value.iter().all(printable) {
        tracing::debug!(
            "ignoring NEXUS_SESSION: it must be at most 128 printable ASCII characters"
        );
        return None;
    }
    std::str::from_utf8(value).ok().map(Arc::from)
}

fn read(pid: u32, file: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let file = File::open(format!("/proc/{pid}/{file}"))?;
    file.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests;
