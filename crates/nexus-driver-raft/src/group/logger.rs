//! What Raft has to say, in the node's log.

use slog::{Drain, Level, Logger, Never, OwnedKVList, Record};

pub(super) fn logger() -> Logger {
    Logger::root(Tracing, slog::o!())
}

/// Raft refuses what comes from strangers or at the wrong time; who needs it asks again.
pub(super) fn ignored(stepped: raft::Result<()>) {
    if let Err(error) = stepped {
        tracing::debug!(%error, "Raft has dropped a message");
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
