//! The roles of one caller at one moment.

use nexus_kernel::Timestamp;
use nexus_relations::{self as relations, Access, Files};
use nexus_service_api::{Delegation, Principal, PrincipalKind, Rights};

use super::names::escaped;

/// What everybody has where nothing is restricted: there keys alone decide.
pub(super) const UNRESTRICTED: Access = Access::Edit;

/// Stands for the inodes of somebody else's run fork, to which no role gives access. No inode has this number.
pub(super) const CLOSED: u64 = u64::MAX;

pub(super) struct Standing<'a> {
    /// Of the caller, or of whoever delegated to it; none for an administrator, whom no role binds.
    roles: Option<relations::Rights<'a>>,
    /// The agents that a delegation went through. They add nothing, but each may be denied.
    agents: Vec<relations::Rights<'a>>,
}

impl<'a> Standing<'a> {
    pub(super) fn new(
        index: &'a Files,
        who: &Principal,
        delegation: Option<&Delegation>,
        now: Timestamp,
    ) -> Self {
        let of = |kind, id: &str| match kind {
            PrincipalKind::Agent => index.rights(relations::Principal::Agent(&escaped(id)), now),
            _ => index.rights(relations::Principal::User(&escaped(id)), now),
        };
        let holder = delegation.map_or(who, |delegation| &delegation.from);
        let agents = delegation
            .into_iter()
            .flat_map(|delegation| &delegation.agents);
        Self {
            roles: (holder.rights != Rights::Admin).then(|| of(holder.kind, &holder.id)),
            agents: agents
                .map(|agent| of(PrincipalKind::Agent, agent))
                .collect(),
        }
    }

    /// What they may do with the last of these inodes.
    pub(super) fn access(&self, inodes: &[u64]) -> Access {
        if inodes.last() == Some(&CLOSED) {
            return Access::None;
        }
        let own = self.roles.map_or(Access::Own, |roles| {
            roles.access_given(inodes, UNRESTRICTED)
        });
        match self.agents.is_empty() {
            true => own,
            false
                if self
                    .denials_of_agents()
                    .any(|inode| inodes.contains(&inode)) =>
            {
                Access::None
            }
            false => own.min(Access::Edit),
        }
    }

    /// Whether they may view the entries of a directory, by their inodes.
    pub(super) fn views_in(&self, directory: &[u64]) -> impl Fn(u64) -> bool + use<'a> {
        let own = self
            .roles
            .map(|roles| roles.access_in(directory, UNRESTRICTED));
        let denials: Vec<_> = self.denials_of_agents().collect();
        let is_open = !denials.iter().any(|inode| directory.contains(inode));
        move |inode| {
            is_open
                && inode != CLOSED
                && !denials.contains(&inode)
                && own.as_ref().is_none_or(|own| own(inode) >= Access::View)
        }
    }

    /// The directories in which they lack `wanted` even if they have it above.
    pub(super) fn barriers(&self, wanted: Access) -> impl Iterator<Item = u64> {
        let own = self
            .roles
            .iter()
            .flat_map(move |roles| roles.barriers_to(wanted));
        own.chain(self.denials_of_agents())
    }

    /// Whether roles bind them, or whoever delegated to them.
    pub(super) fn has_roles(&self) -> bool {
        self.roles.is_some()
    }

    /// The inodes on which they were given a role.
    pub(super) fn granted(&self) -> impl Iterator<Item = u64> {
        self.roles
            .iter()
            .flat_map(|roles| roles.granted().into_keys())
    }

    fn denials_of_agents(&self) -> impl Iterator<Item = u64> {
        self.agents.iter().flat_map(relations::Rights::denials)
    }
}
