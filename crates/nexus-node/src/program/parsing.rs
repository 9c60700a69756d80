//! The node as the parser of one document, for the node that started it.

use std::process::ExitCode;

use nexus_knowledge::{PARSE_COMMAND, PARSER_BYTES_MAX, PARSER_TIME_MAX, parse_standard_input};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// It can open no file or socket, write none, and leave no core. The limit on time ends it if the node is killed.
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
    // Writers come first.
    let _ = rustix::process::nice(10);
    Some(match LIMITS.into_iter().try_for_each(limit) {
        Ok(()) => parse_standard_input(&arguments.next().unwrap_or_default().to_string_lossy()),
        Err(_) => ExitCode::FAILURE,
    })
}
