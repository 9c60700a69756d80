//! The policy of an operation, for a caller that has only its [`Row`].

use crate::{Policy, Retry, Row, changes, compare, files, history, metadata, search};

impl Row {
    /// Whether it takes an idempotency key, and so may be sent again when its answer was lost. Writing a file does too.
    /// [`Operation::POLICY`](crate::Operation::POLICY) says the same.
    #[must_use]
    pub fn is_recognised_again(&self) -> bool {
        self.policy().is_some_and(|it| it.retry == Retry::WithKey)
    }

    /// Whether the files and their history are all that it asks, so that any replica can answer. Reading a file is such too.
    /// [`Operation::POLICY`](crate::Operation::POLICY) says the same.
    #[must_use]
    pub fn is_plain_read(&self) -> bool {
        self.policy().is_some_and(|it| it.replica)
    }

    /// The declared policy, if this is an operation on files.
    fn policy(&self) -> Option<Policy> {
        let groups = [
            changes::OPERATIONS,
            compare::OPERATIONS,
            files::OPERATIONS,
            history::OPERATIONS,
            metadata::OPERATIONS,
            search::STREAMS,
        ];
        let mut declared = groups.into_iter().flatten();
        declared.find_map(|(name, policy)| (*name == self.name).then_some(*policy))
    }
}
