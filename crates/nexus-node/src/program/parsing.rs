//! The hidden mode in which `nexus-node` runs as a resource-limited child process and parses one
//! document for its parent node.

use std::error::Error;
use std::path::Path;
use std::process::ExitCode;

use nexus_knowledge::{
    PARSE_COMMAND, PARSER_BYTES_MAX, PARSER_BYTES_VARIABLE, PARSER_TIME_MAX, run_parser,
};
use nexus_platform::confinement::allow_only;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The parser's resource limits, which tesseract inherits. They forbid writing to files and dumping
/// core. The CPU limit ends the process if the parent node is killed.
const LIMITS: [(Resource, u64); 4] = [
    (Resource::Data, PARSER_BYTES_MAX),
    (Resource::Cpu, PARSER_TIME_MAX.as_secs() + 1),
    (Resource::Fsize, 0),
    (Resource::Core, 0),
];

pub(crate) fn if_asked() -> Option<ExitCode> {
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
