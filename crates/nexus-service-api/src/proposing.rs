//! A principal's relation to [proposals](nexus_api::proposal_paths).
//!
//! A proposing key authenticates as a read-only one. Code that knows nothing of proposals, such as an
//! earlier release, therefore lets it change nothing.

use nexus_api::path::join;
use nexus_api::proposal_paths::fork_path;

use crate::{Principal, join_prefixes};

#[doc(hidden)]
impl Principal {
    /// Marks the principal of a proposing key.
    #[must_use]
    pub fn proposing(mut self, proposal: Option<&str>) -> Self {
        self.revocation.proposal = proposal.map(Into::into);
        self
    }

    /// Returns the id of the proposal that takes the principal's changes, if its key only proposes.
    #[must_use]
    pub fn proposal(&self) -> Option<&str> {
        self.revocation.proposal.as_deref()
    }

    /// Admits the principal to the fork of a proposal, where its prefixes and roles apply as they do to
    /// the originals.
    #[must_use]
    pub fn entering_proposal(mut self, id: &str) -> Self {
        let both = |prefix: &str| [prefix.to_owned(), join(&fork_path(id), &prefix[1..])];
        let prefixes: Vec<String> = self.prefixes().flat_map(both).collect();
        self.prefix = join_prefixes(&prefixes);
        self.revocation.entered_proposal = Some(id.into());
        self
    }

    /// Returns the id of the proposal that the principal has [entered](Self::entering_proposal).
    #[must_use]
    pub fn entered_proposal(&self) -> Option<&str> {
        self.revocation.entered_proposal.as_deref()
    }
}
