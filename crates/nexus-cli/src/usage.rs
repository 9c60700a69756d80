//! Recognises and adjusts the usage errors of the argument parser.

use clap::Command;
use clap::error::{ContextKind, ContextValue, Error, ErrorKind};

/// Whether the command line ended where a subcommand was required. The parser reports this in two
/// ways, depending on whether any option was set, even through the environment.
pub(crate) fn lacks_subcommand(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::MissingSubcommand | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
    )
}

/// Replaces the usage line of an error with the one that the command's help shows.
///
/// The parser's own line lists every option that has a value as if it were required. That includes
/// `--url` and `--key` whenever their environment variables are set.
pub(crate) fn with_general_usage(nexus: &Command, mut error: Error) -> Error {
    let usage = match error.get(ContextKind::Usage) {
        Some(ContextValue::StyledStr(usage)) => usage.to_string(),
        _ => return error,
    };
    // The line begins like `Usage: nexus keys create`, which identifies the command that failed.
    let mut failed = nexus;
    for word in usage.split_whitespace().skip(2) {
        let Some(inner) = failed.find_subcommand(word) else {
            break;
        };
        failed = inner;
    }
    let general = failed.clone().render_usage();
    error.insert(ContextKind::Usage, ContextValue::StyledStr(general));
    error
}
