//! Keeps the loss of changes that programs were already told of, for `fsync` to report.

use std::collections::HashSet;
use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};
use nexus_types::Ino;
use tokio::time::Instant;

/// How long every `fsync` of a directory fails after a loss. One failure would not be enough,
/// because it might go to another program than the one whose changes were lost.
const DIRECTORIES_FAIL_FOR: Duration = Duration::from_mins(1);
/// The maximum number of files that are remembered as incomplete.
const INCOMPLETE_MAX: usize = 1 << 16;

/// The changes that the node has refused after they were deferred, or has lost in a crash.
#[derive(Default)]
pub(crate) struct Losses {
    count: u64,
    /// The last loss, and when it came.
    last: Option<(Error, Instant)>,
    /// Whether an `fsync` of a directory has reported the last loss.
    is_reported: bool,
    /// The files that lack a change, until an `fsync` of the file has reported that.
    incomplete: HashSet<Ino>,
}

impl Losses {
    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    /// Fails if a change to a file was lost, or any change after the first `seen` losses.
    pub(crate) fn report_to_file(&mut self, ino: Ino, seen: &mut u64) -> Result<()> {
        let has_news = std::mem::replace(seen, self.count) < self.count;
        let is_affected = self.incomplete.remove(&ino) || has_news;
        match &self.last {
            Some((cause, _)) if is_affected => Err(late(cause)),
            _ => Ok(()),
        }
    }

    /// Fails if a change was lost lately, or if no directory has reported that yet.
    pub(crate) fn report_to_directory(&mut self) -> Result<()> {
        let was_reported = std::mem::replace(&mut self.is_reported, true);
        match &self.last {
            Some((cause, at)) if !was_reported || at.elapsed() < DIRECTORIES_FAIL_FOR => {
                Err(late(cause).with("changes_lost", true))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn add(&mut self, error: Error, lost: impl Iterator<Item = Ino>) {
        let room = INCOMPLETE_MAX - self.incomplete.len();
        self.incomplete.extend(lost.take(room));
        self.count += 1;
        (self.last, self.is_reported) = (Some((error, Instant::now())), false);
    }
}

/// Returns the error with which a loss is reported later. It keeps the kinds that tell a program
/// about its rights or its space.
pub(crate) fn late(cause: &Error) -> Error {
    let kind = match cause.kind() {
        kind @ (Kind::LimitExceeded | Kind::PermissionDenied | Kind::Unauthenticated) => kind,
        _ => Kind::Unavailable,
    };
    let message = format!("an earlier change was not stored: {}", cause.message());
    let facts = cause.context().iter();
    facts.fold(Error::new(kind, message), |error, (name, value)| {
        error.with(name, value)
    })
}
