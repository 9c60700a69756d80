//! Where a principal keeps memories, trajectories, playbooks and skills by default.

use std::sync::Arc;

use nexus_api::path::{is_within, join};
use nexus_api::personal::{Home, Placement};

use crate::Principal;

const MEMORIES: &str = "/memories";

#[doc(hidden)]
impl Principal {
    /// Tells a guest where the zone and the guest's home are in the tree.
    #[must_use]
    pub fn with_home(mut self, placement: Placement, home: Home) -> Self {
        self.revocation.home = Some(Arc::new((placement, home)));
        self
    }

    /// Returns what [`with_home`](Self::with_home) has set.
    #[must_use]
    pub fn guest_home(&self) -> Option<&Home> {
        self.revocation.home.as_ref().map(|it| &it.1)
    }

    /// Returns where the zone is in the principal's tree. For a key of the zone, it is the whole tree.
    #[must_use]
    pub fn placement(&self) -> &Placement {
        self.revocation
            .home
            .as_ref()
            .map_or(Placement::TOP, |it| &it.0)
    }

    /// Returns the name that the principal has in its tree, as `kind:id`.
    #[must_use]
    pub fn actor_in_tree(&self) -> String {
        format!(
            "{}:{}",
            self.kind.as_str(),
            self.placement().id_in_tree(&self.id)
        )
    }

    /// Returns whether the principal is a guest of the whole tree, and not only of a subzone.
    #[must_use]
    pub fn has_crossed_border(&self) -> bool {
        self.guest().is_some()
            && crate::guest::split(self.placement().id_in_tree(&self.id)).is_some()
    }

    /// Returns the first directory of the tree to which the key is confined. `/memories` and `/skills`
    /// are shared with everyone, so any other directory is preferred.
    #[must_use]
    pub fn home_directory(&self) -> Option<&str> {
        if self.guest().is_some() {
            return self.guest_home()?.directory.as_deref();
        }
        let is_own = |prefix: &&str| !is_within(prefix, MEMORIES) && !is_within(prefix, "/skills");
        self.prefixes()
            .find(is_own)
            .or_else(|| self.prefixes().next())
    }

    /// Returns the path in the tree of an entry of the home directory.
    #[must_use]
    pub fn at_home(&self, name: &str) -> String {
        join(self.home_directory().unwrap_or("/"), name)
    }

    /// Returns whether `/memories` is one of the key's prefixes.
    #[must_use]
    pub fn has_common_memories(&self) -> bool {
        match self.guest_home() {
            Some(home) => home.has_common_memories,
            None => self.prefixes().any(|prefix| prefix == MEMORIES),
        }
    }

    /// Returns the directory of the tree in which new memories are stored by default.
    #[must_use]
    pub fn memory_directory(&self) -> String {
        match self.has_common_memories() {
            true => MEMORIES.to_owned(),
            false => self.at_home("memories"),
        }
    }
}
