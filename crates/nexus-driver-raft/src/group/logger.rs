//! Forwards the log messages of the `raft` crate to `tracing`.

use slog::{Drain, Level, Logger, Never, OwnedKVList, Record};

pub(super) fn logger() -> Logger {
    Logger::root(Tracing, slog::o!())
}

/// Logs and ignores an error from Raft, which rejects messages from unknown members or at the wrong
/// time. The sender retries if it needs to.
pub(super) fn ignored(stepped: raft::Result<()>) {
    if let Err(error) = stepped {
        tracing::debug!(%error, "Raft dropped a message");
    }
}

struct Tracing;

impl Drain for Tracing {
    type Ok = ();
    type Err = Never;

    fn log(&self, record: &Record<'_>, _: &OwnedKVList) -> Result<(), Never> {
        match record.level() {
            Level::Critical | Level::Error => tracing::error!("{}", record.msg()),
            Level::Warning | Level::Info => tracing::debug!("{}", record.msg()),
            Level::Debug | Level::Trace => tracing::trace!("{}", record.msg()),
        }
        Ok(())
    }
}
