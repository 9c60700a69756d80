//! What a `run` step does in its fork. It counts when that is merged.

use std::collections::VecDeque;

use parking_lot::Mutex;

/// More than there are sandboxes at a time.
const REFUSALS_MAX: usize = 256;

/// The fork that a path is in, or is.
pub(crate) fn fork_of(path: &str) -> Option<&str> {
    nexus_api::run_forks::sandbox_of(path).map(|(fork, _)| fork)
}

/// The first change that a hook has refused, for each of the last forks with one. A shell does not tell of a write that fails
/// when the file is closed, so its script ends well, with a file that it has only emptied.
#[derive(Default)]
pub(crate) struct Refusals(Mutex<VecDeque<(String, String)>>);

impl Refusals {
    pub(crate) fn note(&self, path: &str, why: impl FnOnce() -> String) {
        let Some(fork) = fork_of(path).filter(|fork| self.of(fork).is_none()) else {
            return;
        };
        let mut all = self.0.lock();
        all.truncate(REFUSALS_MAX - 1);
        all.push_front((fork.to_owned(), why()));
    }

    pub(crate) fn of(&self, fork: &str) -> Option<String> {
        self.0
            .lock()
            .iter()
            .find(|(own, _)| own == fork)
            .map(|(_, why)| why.clone())
    }
}
