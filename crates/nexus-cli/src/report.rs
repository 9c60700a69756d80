//! Errors, warnings and successes as people and programs read them.

use std::io::{IsTerminal, stderr};
use std::sync::OnceLock;

use nexus_client::{Changed, Error, Kind, Outcome, Result};
use serde_json::{Map, Value};

use crate::app::App;
use crate::exit::Exit;
use crate::terminal::{self, say};
use crate::{format, known_nodes};

/// How much is said beside results, warnings and errors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Voice {
    Quiet,
    Usual,
    Verbose,
}

/// One for the process, as standard error is.
static VOICE: OnceLock<Voice> = OnceLock::new();

pub(crate) fn speak(voice: Voice) {
    VOICE.get_or_init(|| voice);
}

pub(crate) fn voice() -> Voice {
    VOICE.get().copied().unwrap_or(Voice::Usual)
}

/// Writes the error to standard error, and gives the status to end with.
pub(crate) fn report(error: &Error, as_json: bool) -> Exit {
    say(&match as_json {
        true => terminal::escaped_json(&error_json(error).to_string()),
        false => text(error),
    });
    error.kind().into()
}

/// Writes a warning to standard error.
pub(crate) fn warn(text: &str) {
    aside(&format!("warning: {text}"));
}

/// Writes the warnings of an answer to standard error.
pub(crate) fn warn_all(warnings: &[String]) {
    for warning in warnings {
        warn(warning);
    }
}

/// Writes to standard error what is good to know.
pub(crate) fn note(text: &str) {
    if voice() != Voice::Quiet {
        aside(&format!("note: {text}"));
    }
}

/// Writes a line of a text to standard error.
pub(crate) fn aside(line: &str) {
    say(&format::printable(line));
}

/// Whether people watch standard error.
pub(crate) fn is_watched() -> bool {
    voice() != Voice::Quiet && stderr().is_terminal()
}

fn text(error: &Error) -> String {
    let hint = match error.fact("fingerprint") {
        Some(_) => Some(known_nodes::advice()),
        None if error.fact("hook").is_some() => None,
        None => hint(error.kind()).map(str::to_owned),
    };
    let error = format::printable(&error.to_string());
    match hint {
        Some(hint) => format!("error: {error}\nhint: {hint}"),
        None => format!("error: {error}"),
    }
}

/// What to do next, where the error's own sentence knows only the node's side.
fn hint(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::Unauthenticated => Some(
            "pass --key or --key-file, or set NEXUS_API_KEY; nexus-node printed a key when it first \
             started",
        ),
        Kind::PermissionDenied => Some("`nexus whoami` shows what your key may do, and where"),
        Kind::Corrupt => Some("`nexus verify` checks everything the node stores"),
        _ => None,
    }
}

fn error_json(error: &Error) -> Value {
    let facts = error.context().iter();
    let context: Map<String, Value> = facts
        .map(|(name, value)| ((*name).to_owned(), value.clone().into()))
        .collect();
    serde_json::json!({"error": {
        "kind": error.kind().as_str(),
        "message": error.message(),
        "context": context,
        "outcome_unknown": error.outcome() == Outcome::Unknown,
    }})
}

/// Shows what a change to a file made of it.
pub(crate) fn wrote(app: &mut App, path: &str, changed: &Changed) -> Result<()> {
    warn_all(&changed.warnings);
    app.out.show_value(changed, |_| match &changed.stat {
        _ if voice() == Voice::Quiet => String::new(),
        Some(stat) if !stat.is_dir() => {
            let size = format::size(stat.size);
            format!(
                "{path}: {size}, version {}, revision {}",
                stat.version, changed.revision
            )
        }
        _ => format!("{path}: revision {}", changed.revision),
    })
}

/// Shows a change that leaves nothing to tell: silent for people, unless they ask.
pub(crate) fn done(app: &mut App, path: &str, changed: &Changed) -> Result<()> {
    warn_all(&changed.warnings);
    app.out.show_value(changed, |_| match voice() {
        Voice::Verbose => format::printable(&format!("{path}: revision {}", changed.revision)),
        _ => String::new(),
    })
}
