//! Looks up the policy of an operation for callers that have only its descriptor, a [`Row`].

use crate::{
    Policy, Retry, Row, activity, blame, changes, compare, files, history, metadata, quotas, saves,
    search, tasks,
};

impl Row {
    /// Returns whether the operation takes an idempotency key, and so may be resent if its response
    /// was lost. Writing a file also takes one. [`Operation::POLICY`](crate::Operation::POLICY)
    /// gives the same information.
    #[must_use]
    pub fn is_recognised_again(&self) -> bool {
        self.policy().is_some_and(|it| it.retry == Retry::WithKey)
    }

    /// Returns whether the operation reads only files and their history, so that any replica can
    /// serve it. Reading a file also qualifies. [`Operation::POLICY`](crate::Operation::POLICY)
    /// gives the same information.
    #[must_use]
    pub fn is_plain_read(&self) -> bool {
        self.policy().is_some_and(|it| it.replica)
    }

    /// Returns the declared policy, if this is an operation on files.
    fn policy(&self) -> Option<Policy> {
        let groups = [
            activity::OPERATIONS,
            blame::OPERATIONS,
            changes::OPERATIONS,
            compare::OPERATIONS,
            files::OPERATIONS,
            history::OPERATIONS,
            metadata::OPERATIONS,
            quotas::OPERATIONS,
            saves::OPERATIONS,
            search::STREAMS,
            tasks::OPERATIONS,
        ];
        let mut declared = groups.into_iter().flatten();
        declared.find_map(|(name, policy)| (*name == self.name).then_some(*policy))
    }
}
