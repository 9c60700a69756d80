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
    /// For a guest, the inode of the mounted directory. A guest has no access outside it.
    mounted: Option<u64>,
    /// For a guest, the roles of its groups at home.
    home_groups: Vec<relations::Rights<'a>>,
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
        let guest = who.guest();
        let delegation = guest.map_or(delegation, |guest| guest.delegation.as_ref());
        let home_groups = guest.into_iter().flat_map(|guest| &guest.groups);
        let holder = delegation.map_or(who, |delegation| &delegation.from);
        let agents = delegation
            .into_iter()
            .flat_map(|delegation| &delegation.agents);
        Self {
            roles: match guest {
                _ if holder.rights == Rights::Admin => None,
                Some(_) => Some(of(holder.kind, &holder.id).without_everyone()),
                None => Some(of(holder.kind, &holder.id)),
            },
            mounted: guest.map(|guest| guest.directory),
            home_groups: home_groups
                .filter(|_| holder.rights != Rights::Admin)
                .filter_map(|group| index.rights_of_group(&escaped(group), now))
                .collect(),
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
        let own = match (self.roles, self.mounted) {
            (None, _) => Access::Own,
            (Some(roles), None) => roles.access_given(inodes, UNRESTRICTED),
            (Some(_), Some(mounted)) if inodes.contains(&mounted) => self.access_of_guest(inodes),
            (Some(_), Some(_)) => Access::None,
        };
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

    /// Returns the highest access of a guest and its groups, unless one of them is denied.
    fn access_of_guest(&self, inodes: &[u64]) -> Access {
        let each = self
            .subjects()
            .map(|subject| subject.unless_denied(inodes, Access::None));
        let highest = each.reduce(|one, other| Some(one?.max(other?)));
        highest.flatten().unwrap_or(Access::None)
    }

    fn subjects(&self) -> impl Iterator<Item = &relations::Rights<'a>> {
        self.roles.iter().chain(&self.home_groups)
    }

    /// Returns a function that checks, by inode, whether the caller may view an entry of a
    /// directory.
    pub(super) fn views_in(&self, directory: &[u64]) -> impl Fn(u64) -> bool + use<'a> {
        let given = match self.mounted {
            None => UNRESTRICTED,
            Some(_) => Access::None,
        };
        let own = self
            .subjects()
            .map(|roles| roles.access_in(directory, given));
        let own: Vec<_> = own.collect();
        let denials: Vec<_> = self.other_denials().collect();
        let is_open = !denials.iter().any(|inode| directory.contains(inode));
        let outside = self.mounted.filter(|mounted| !directory.contains(mounted));
        move |inode| {
            is_open
                && inode != CLOSED
                && outside.is_none()
                && !denials.contains(&inode)
                && (own.is_empty() || own.iter().any(|own| own(inode) >= Access::View))
        }
    }

    /// Returns the directories in which the caller lacks `wanted` even with that access to the
    /// parent.
    pub(super) fn barriers(&self, wanted: Access) -> impl Iterator<Item = u64> {
        let own = self
            .roles
            .iter()
            .flat_map(move |roles| roles.barriers_to(wanted));
        let groups = &self.home_groups;
        own.filter(move |inode| groups.iter().all(|group| group.access(&[*inode]) < wanted))
            .chain(self.other_denials())
    }

    /// Returns the denials that override a role of another subject: those of the agents, and of a
    /// guest and its groups.
    fn other_denials(&self) -> impl Iterator<Item = u64> {
        let guest = self.subjects().filter(|_| self.mounted.is_some());
        let guest = guest.flat_map(relations::Rights::denials);
        self.denials_of_agents().chain(guest)
    }

    /// Returns whether roles limit the caller or its delegator.
    pub(super) fn has_roles(&self) -> bool {
        self.roles.is_some()
    }

    /// Returns the inodes on which the caller was given a role.
    pub(super) fn granted(&self) -> impl Iterator<Item = u64> {
        self.subjects()
            .flat_map(|roles| roles.granted().into_keys())
    }

    fn denials_of_agents(&self) -> impl Iterator<Item = u64> {
        self.agents.iter().flat_map(relations::Rights::denials)
    }
}
