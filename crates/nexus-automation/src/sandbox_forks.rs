//! Tracks the sandbox forks of `run` steps. Changes in a fork are drafts that take effect only when
//! the fork is merged, and a change that a hook rejected must prevent the merge.

use std::collections::VecDeque;

use nexus_api::proposal_paths;
use nexus_api::run_forks::sandbox_of;
use parking_lot::Mutex;

/// The number of forks whose rejections are remembered. It exceeds the number of sandboxes that can
/// exist at once.
const REFUSALS_MAX: usize = 256;

/// Returns the root of the sandbox fork or the proposal that contains `path`, which may be `path` itself.
pub(crate) fn fork_of(path: &str) -> Option<&str> {
    let fork = proposal_paths::split(path).or_else(|| sandbox_of(path));
    fork.map(|(fork, _)| fork)
}

/// The first hook rejection in each of the most recent forks that had one. A shell does not report
/// a write that fails when the file is closed, so without this record a script could exit
/// successfully after it had only truncated the file.
#[derive(Default)]
pub(crate) struct Refusals(Mutex<VecDeque<(String, String)>>);

impl Refusals {
    pub(crate) fn note(&self, path: &str, why: impl FnOnce() -> String) {
        // A mounted zone has another path for the fork, but the same id.
        let Some((_, id)) = sandbox_of(path).filter(|_| self.of(path).is_none()) else {
            return;
        };
        let mut all = self.0.lock();
        all.truncate(REFUSALS_MAX - 1);
        all.push_front((id.to_owned(), why()));
    }

    pub(crate) fn of(&self, fork: &str) -> Option<String> {
        let (_, id) = sandbox_of(fork)?;
        self.0
            .lock()
            .iter()
            .find(|(own, _)| own == id)
            .map(|(_, why)| why.clone())
    }
}
