//! What the sharing service does at a mount: it describes its own users to other zones, and admits
//! their guests.

use nexus_api::Role;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_relations::{self as relations, Access, Change, Filter, Object, Paging, Tuple};
use nexus_service_api::{
    Action, Context, Delegation, Guest, Principal, PrincipalKind, ROW_CHANGES_MAX, Rights, Target,
    guest,
};

use super::names::{escaped, shown, subject, unescaped};
use super::shares::Shares;

/// The group whose members may share directories with other clusters, and join theirs.
pub const OPERATORS: &str = "operators";

#[compile_once]
impl Shares {
    /// Returns the delegation through which a caller received its rights, here or at home.
    #[must_use]
    pub fn delegation(&self, who: &Principal) -> Option<Delegation> {
        match who.guest() {
            Some(guest) => guest.delegation.clone(),
            None => self.keys.delegation(who),
        }
    }

    /// Returns the groups of this zone that a user or agent is in.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the zone's roles are in doubt.
    pub fn groups_of(&self, who: &Principal) -> Result<Vec<String>> {
        let (index, id) = (self.relation_store.index()?, escaped(&who.id));
        let member = match who.kind {
            PrincipalKind::Agent => relations::Principal::Agent(&id),
            _ => relations::Principal::User(&id),
        };
        let rights = index.rights(member, self.clock.now());
        // A group with a guest's name would pass for a group of a third zone.
        let groups = rights.groups().filter(|id| guest::split(id).is_none());
        Ok(groups.map(|id| unescaped(&id)).collect())
    }

    /// Returns the groups that a user or agent, named as people type it, takes through a mount.
    ///
    /// # Errors
    ///
    /// `NotFound` for an unknown name, and any error from the zone's storage.
    pub async fn groups_abroad(&self, name: &str) -> Result<Vec<String>> {
        let known = self.known().await?;
        let subject = known.one(name)?.object;
        let (text, now) = (subject.to_string(), self.clock.now());
        let index = self.relation_store.index()?;
        let rights = index.rights(relations::Principal::parse(&text)?, now);
        let groups = rights.groups().filter(|id| guest::split(id).is_none());
        let mut groups: Vec<String> = groups.map(|id| unescaped(&id)).collect();
        if guest::split(&subject.id).is_none() {
            groups.push(guest::EVERYONE.to_owned());
        }
        if known.has_admin_key(&subject, now) {
            groups.push(guest::ADMINS.to_owned());
        }
        Ok(groups.iter().map(|id| format!("group:{id}")).collect())
    }

    /// Checks that the caller is an administrator or a member of [`OPERATORS`], and not an agent.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`.
    pub fn check_operator(&self, who: &Principal) -> Result<()> {
        who.check_in_force(|| self.clock.now())?;
        let is_person = who.kind != PrincipalKind::Agent && who.guest().is_none();
        let is_operator = || Ok::<_, Error>(self.groups_of(who)?.iter().any(|it| it == OPERATORS));
        if is_person
            && (who.rights == Rights::Admin || who.rights == Rights::ReadWrite && is_operator()?)
        {
            return Ok(());
        }
        Err(Error::denied(
            "only administrators and users in the group `operators` can manage shares with other \
             clusters, and agents never can; an administrator can add a user with `nexus groups \
             add operators NAME`",
        ))
    }

    /// Checks that the caller owns a directory, and returns its inode.
    ///
    /// # Errors
    ///
    /// `PermissionDenied`, `NotFound`, or `WrongType` for a file.
    pub async fn owned_directory(&self, who: &Context, path: &str) -> Result<u64> {
        let place = self.owned(who, path).await?;
        if !place.is_directory || place.is_in_store {
            return Err(Error::wrong_type(
                "only a directory outside attached stores can be mounted elsewhere; name such a \
                 directory",
            )
            .with("path", place.path.escape_debug()));
        }
        Ok(*place
            .inodes
            .last()
            .expect("a path's inodes include the root"))
    }

    /// Resolves a name as a user would type it to `kind:id`.
    ///
    /// # Errors
    ///
    /// `NotFound` for an unknown name, and `InvalidArgument` for an ambiguous one.
    pub async fn full_name(&self, name: &str) -> Result<String> {
        Ok(shown(&self.known().await?.one(name)?.object))
    }

    /// Grants a role on an inode to a subject given as `kind:id`, or revokes it. It checks no
    /// permissions.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn set_role(
        &self,
        who: &Context,
        (inode, name, role): (u64, &str, Role),
        is_granted: bool,
    ) -> Result<()> {
        let (kind, id) = name.split_once(':').unwrap_or(("user", name));
        let tuple = Tuple::new(Object::file(inode), role.as_str(), subject(kind, id));
        let change = if is_granted {
            Change::Write
        } else {
            Change::Delete
        };
        self.change_all(who, vec![change(tuple)]).await
    }

    /// Removes the roles and memberships of all guests from `home`. It checks no permissions.
    ///
    /// # Errors
    ///
    /// Any error from the zone's storage.
    pub async fn forget_guests(&self, who: &Context, home: &str) -> Result<()> {
        let is_from_there = |tuple: &Tuple| {
            guest::split(&tuple.subject.object.id).is_some_and(|(from, _)| from == home)
        };
        let tuples = self.tuples_matching(&Filter::default())?.into_iter();
        let changes = tuples.filter(is_from_there).map(Change::Delete);
        self.change_all(who, changes.collect()).await
    }

    pub(super) fn tuples_matching(&self, filter: &Filter<'_>) -> Result<Vec<Tuple>> {
        let all = self
            .relation_store
            .index()?
            .engine()
            .read(filter, Paging::ALL)?;
        Ok(all.items.into_iter().map(|(tuple, _)| tuple).collect())
    }

    pub(super) async fn change_all(&self, who: &Context, changes: Vec<Change>) -> Result<()> {
        for some in changes.chunks(ROW_CHANGES_MAX) {
            let lock = self.relation_store.lock_for_write(who).await;
            lock.change(some.to_vec()).await?;
        }
        Ok(())
    }

    /// Applies the rules that only guests are subject to, before their roles are checked.
    pub(super) async fn check_entry(
        &self,
        who: &Context,
        guest: &Guest,
        action: Action,
        target: Target<'_>,
    ) -> Result<()> {
        if target.inodes.is_empty() {
            return Err(Error::denied(
                "a guest can use only the files of a mounted zone; use a key of that zone",
            ));
        }
        if guest.read_only && !matches!(action, Action::Stat | Action::Read) {
            return Err(Error::denied(
                "the mount is read-only; change the file in its own zone, or copy it elsewhere",
            )
            .with("read_only", true));
        }
        // Targets outside the mounted directory are hidden, because no role applies there.
        let mut inodes = target.inodes.iter();
        let Some(depth) = inodes.position(|inode| *inode == guest.directory) else {
            return Ok(());
        };
        let mounted = &target.inodes[..=depth];
        let has_role = self.with_access(who, |effective| {
            [target.inodes, mounted]
                .iter()
                .any(|chain| effective.access(chain) > Access::None)
        })?;
        let directory = [guest.directory];
        if has_role
            || self
                .group_that_enters()
                .is_some_and(|id| guest.groups.contains(&id))
            || self
                .grant_ancestors_among(who, &directory)
                .await?
                .contains(&guest.directory)
        {
            return Ok(());
        }
        Err(Error::denied(
            "you have no role in this mounted zone; ask one of its owners to run `nexus share` \
             for you",
        )
        .with("guest", who.principal.actor()))
    }
}
