//! The hidden mode in which `nexus-node` runs as a resource-limited child process and parses one
//! document for its parent node.

use std::process::ExitCode;

use nexus_knowledge::{PARSE_COMMAND, PARSER_BYTES_MAX, PARSER_TIME_MAX, parse_standard_input};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The parser's resource limits. It cannot open files or sockets, write to files or dump core. The
/// CPU limit ends it if the parent node is killed.
const LIMITS: [(Resource, u64); 5] = [
    (Resource::Data, PARSER_BYTES_MAX),
    (Resource::Cpu, PARSER_TIME_MAX.as_secs() + 1),
    (Resource::Nofile, 0),
    (Resource::Fsize, 0),
    (Resource::Core, 0),
];

pub(crate) fn if_asked() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    arguments.next().filter(|first| first == PARSE_COMMAND)?;
    let limit = |(resource, most): (Resource, u64)| {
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
    };
    // Lower the priority, so that parsing does not slow down writes.
    let _ = rustix::process::nice(10);
    Some(match LIMITS.into_iter().try_for_each(limit) {
        Ok(()) => parse_standard_input(&arguments.next().unwrap_or_default().to_string_lossy()),
        Err(_) => ExitCode::FAILURE,
    })
}
