//! The effective access of one caller at one time, combining its roles with any delegation.

use nexus_kernel::Timestamp;
use nexus_relations::{self as relations, Access, Files};
use nexus_service_api::{Delegation, Principal, PrincipalKind, Rights};

use super::names::escaped;

/// The access that every caller has where nothing is restricted. There, keys alone decide.
pub(super) const UNRESTRICTED: Access = Access::Edit;

/// A placeholder for the inodes of another caller's run fork, to which no role gives access. No
/// real inode has this number.
pub(super) const CLOSED: u64 = u64::MAX;

pub(super) struct EffectiveAccess<'a> {
    /// The roles of the caller or its delegator. `None` for an administrator, whom roles do not
    /// limit.
    roles: Option<relations::Rights<'a>>,
    /// The agents in the delegation chain. They add no access, but each of them may be denied.
    agents: Vec<relations::Rights<'a>>,
}

impl<'a> EffectiveAccess<'a> {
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

    /// Returns the caller's access to the last of these inodes.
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

    /// Returns a function that checks, by inode, whether the caller may view an entry of a
    /// directory.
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

    /// Returns the directories in which the caller lacks `wanted` even with that access to the
    /// parent.
    pub(super) fn barriers(&self, wanted: Access) -> impl Iterator<Item = u64> {
        let own = self
            .roles
            .iter()
            .flat_map(move |roles| roles.barriers_to(wanted));
        own.chain(self.denials_of_agents())
    }

    /// Returns whether roles limit the caller or its delegator.
    pub(super) fn has_roles(&self) -> bool {
        self.roles.is_some()
    }

    /// Returns the inodes on which the caller was given a role.
    pub(super) fn granted(&self) -> impl Iterator<Item = u64> {
        self.roles
            .iter()
            .flat_map(|roles| roles.granted().into_keys())
    }

    fn denials_of_agents(&self) -> impl Iterator<Item = u64> {
        self.agents.iter().flat_map(relations::Rights::denials)
    }
}
