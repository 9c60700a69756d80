//! The hidden mode in which a node's program runs as a resource-limited child process and parses one
//! document for its parent node.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use nexus_knowledge::{
    PARSE_COMMAND, PARSER_BYTES_MAX, PARSER_BYTES_VARIABLE, PARSER_TIME_MAX, run_parser,
};
use nexus_platform::confinement::allow_only;
use nexus_platform::process::find_program;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The parser's resource limits, which tesseract inherits. They forbid writing to files and dumping
/// core. The CPU limit ends the process if the parent node is killed.
const LIMITS: [(Resource, u64); 4] = [
    (Resource::Data, PARSER_BYTES_MAX),
    (Resource::Cpu, PARSER_TIME_MAX.as_secs() + 1),
    (Resource::Fsize, 0),
    (Resource::Core, 0),
];

const NODE: &str = "nexus-node";

static IS_OWN_PARSER: AtomicBool = AtomicBool::new(false);

/// Returns the program that parses documents: this one if it can.
pub(crate) fn program() -> PathBuf {
    // `/proc/self/exe` refers to the running program even after an upgrade has replaced its file.
    let own = match cfg!(target_os = "linux") {
        true => Some(PathBuf::from("/proc/self/exe")),
        false => std::env::current_exe().ok(),
    };
    let own = own.filter(|own| IS_OWN_PARSER.load(Ordering::Relaxed) && own.exists());
    own.or_else(|| find_program(NODE))
        .unwrap_or_else(|| NODE.into())
}

/// Parses a document if a node has started this process for that, and returns the exit code. Otherwise returns
/// `None`. A program that embeds a node calls this first in `main`, and then needs no `nexus-node` executable.
#[must_use]
pub fn become_parser() -> Option<ExitCode> {
    IS_OWN_PARSER.store(true, Ordering::Relaxed);
    let mut arguments = std::env::args_os().skip(1);
    arguments.next().filter(|first| first == PARSE_COMMAND)?;
    // Lower the priority, so that parsing does not slow down writes.
    let _ = rustix::process::nice(10);
    // If memory runs out, the kernel should end this process instead of the node.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    Some(run_parser(&arguments.collect::<Vec<_>>(), confine))
}

/// Prevents the process from opening sockets, and any files but those that tesseract needs.
fn confine(tesseract: Option<(&Path, &Path)>) -> Result<(), Box<dyn Error>> {
    LIMITS.into_iter().try_for_each(limit)?;
    let bytes = std::env::var_os(PARSER_BYTES_VARIABLE).and_then(|it| it.to_str()?.parse().ok());
    bytes
        .map(|bytes| limit((Resource::Data, bytes)))
        .transpose()?;
    match tesseract {
        Some((program, data)) => allow_only(program, data),
        None => Ok(limit((Resource::Nofile, 0))?),
    }
}

fn limit((resource, most): (Resource, u64)) -> rustix::io::Result<()> {
    // macOS rejects this limit, and would not enforce it. The node says so when it starts.
    if cfg!(target_os = "macos") && resource == Resource::Data {
        return Ok(());
    }
    let most = Some(
        getrlimit(resource)
            .current
            .map_or(most, |now| now.min(most)),
    );
    setrlimit(
        resource,
        Rlimit {
            current: most,
            maximum: most,
        },
    )
}
