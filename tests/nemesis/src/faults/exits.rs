//! Decides whether an injected fault explains the exit of a node.

use std::collections::BTreeMap;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

/// How long after a fault is healed a node's exit is still attributed to that fault.
const STOPPING: Duration = Duration::from_secs(15);

/// The exit code of a Rust program that panicked.
const PANIC: i32 = 101;

/// A documented reason for a node to exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Removed,
    FullDisk,
    Stopped,
}

/// The causes that affect each node, with the time at which they were healed.
#[derive(Default)]
pub(crate) struct ExpectedExits(BTreeMap<(usize, Cause), Option<Instant>>);

impl ExpectedExits {
    pub(crate) fn allow(&mut self, node: usize, cause: Cause) {
        self.0.insert((node, cause), None);
    }

    /// Ends the full disks. The other causes last until the node exits or is replaced.
    pub(crate) fn healed(&mut self, now: Instant) {
        for ((_, cause), healed) in &mut self.0 {
            if *cause == Cause::FullDisk {
                healed.get_or_insert(now);
            }
        }
    }

    /// Returns whether a node was asked to stop, and has not exited yet.
    pub(crate) fn is_stopping(&self, node: usize) -> bool {
        self.0.contains_key(&(node, Cause::Stopped))
    }

    pub(crate) fn exited(&mut self, node: usize) {
        self.0.remove(&(node, Cause::Stopped));
    }

    pub(crate) fn replaced(&mut self, node: usize) {
        self.0.retain(|(affected, _), _| *affected != node);
    }

    /// Returns the cause of an exit, or `None` if the exit is a violation.
    pub(crate) fn explain(&self, node: usize, status: ExitStatus, now: Instant) -> Option<Cause> {
        // No fault excuses a signal or a panic.
        status.code().filter(|code| *code != PANIC)?;
        self.0.iter().find_map(|((affected, cause), healed)| {
            let is_recent = healed.is_none_or(|healed| now - healed < STOPPING);
            (*affected == node && is_recent).then_some(*cause)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;

    #[test]
    fn a_fault_explains_only_a_prompt_and_orderly_exit_of_its_own_node() {
        let [error, panic, signal] = [1 << 8, PANIC << 8, 6].map(ExitStatus::from_raw);
        let (mut exits, now) = (ExpectedExits::default(), Instant::now());
        exits.allow(1, Cause::FullDisk);
        exits.allow(2, Cause::Removed);
        exits.healed(now);
        assert_eq!(exits.explain(1, error, now), Some(Cause::FullDisk));
        assert_eq!(exits.explain(1, panic, now), None);
        assert_eq!(exits.explain(1, signal, now), None);
        assert_eq!(exits.explain(3, error, now), None);
        let later = now + STOPPING;
        exits.healed(later);
        assert_eq!(exits.explain(1, error, later), None);
        assert_eq!(exits.explain(2, error, later), Some(Cause::Removed));
        exits.replaced(2);
        assert_eq!(exits.explain(2, error, later), None);
    }
}
