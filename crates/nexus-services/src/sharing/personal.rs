//! Protects the personal directories for memories and trajectories, the system skills, which only
//! administrators may change, and the shared skills, which an agent changes only by approving one.
//!
//! A personal directory is `users/ID` or `agents/ID` below a *root*, which is a directory called
//! `memories` or `trajectories`, or a registered memory directory. Only its owner or an
//! administrator can create it. Its restriction and its owner's role are committed before the
//! directory itself, so it is never open to others. After that, ordinary roles apply. Existing
//! directories are not changed.
//!
//! In a subzone, these rules apply to the paths and ids of the whole tree.

use std::borrow::Cow;
use std::sync::Arc;

use nexus_api::Role;
use nexus_api::personal::{self, AGENTS, USERS};
use nexus_kernel::{Error, Kind, Result};
use nexus_relations::{self as relations, Access, Change, Object, Tuple};
use nexus_service_api::{
    Action, Context, Effect, PendingChange, Principal, PrincipalKind, Rights, Service, ServiceRows,
    Settings, Target, guest,
};

use super::effective_access::CLOSED;
use super::files::STOP;
use super::names::{GROUP, escaped, subject};
use super::shares::Shares;

const ROOT_NAMES: [&str; 2] = ["memories", "trajectories"];
const SKILLS: &str = "/skills";
const SHARED_SKILLS: &str = "/skills/shared";
const SYSTEM_SKILLS: &str = "/skills/system";
/// All users share these directories, so the user who happens to create one does not own it.
const COMMON: [&str; 8] = [
    "/memories/zone",
    "/memories/global",
    "/playbooks",
    SHARED_SKILLS,
    "/skills/proposed",
    SYSTEM_SKILLS,
    "/.agents",
    "/.agents/skills",
];
/// The service whose rows are the registered memory directories, by path.
const REGISTERED: Service = Service {
    name: "memories",
    secret: false,
};

/// The state that a zone needs to keep personal directories private.
pub(super) struct Personal {
    registered: Option<Arc<dyn ServiceRows>>,
}

impl Personal {
    pub(super) fn new(settings: &dyn Settings) -> Self {
        Self {
            registered: settings.rows(REGISTERED),
        }
    }
}

fn is_row_name(path: &str) -> bool {
    (1..=nexus_service_api::ROW_NAME_BYTES_MAX).contains(&path.len())
}

fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or_default()
}

fn has_root_name(path: &str) -> bool {
    ROOT_NAMES.contains(&split(path).1)
}

/// Returns whether the path is `/memories` or `/trajectories`.
fn is_top_root(path: &str) -> bool {
    has_root_name(path) && split(path).0.is_empty()
}

/// Returns the parent of the path, if the path's last component is `users` or `agents`.
fn above_group(path: &str) -> Option<&str> {
    let (root, name) = split(path);
    [USERS, AGENTS].contains(&name).then_some(root)
}

/// Returns whether the path is `/memories`, `/trajectories`, or `users` or `agents` directly below
/// them.
fn is_top_parent(path: &str) -> bool {
    is_top_root(above_group(path).unwrap_or(path))
}

/// Returns whether only a new, empty directory may take this path, and only an administrator may
/// move it away.
fn is_fixed(path: &str) -> bool {
    is_top_parent(path) || path == SKILLS
}

fn is_system_skill(path: &str) -> bool {
    nexus_api::path::is_within(path, SYSTEM_SKILLS)
}

fn is_shared_skill(path: &str) -> bool {
    nexus_api::path::is_within(path, SHARED_SKILLS)
}

/// Refuses a change at a path of the skills that a caller without admin rights may not change.
fn check_tier(who: &Context, path: &str) -> Result<()> {
    if is_system_skill(path) {
        return Err(only_administrators(path));
    }
    let who = &who.principal;
    if who.kind == PrincipalKind::Agent && !who.is_approving() && is_shared_skill(path) {
        return Err(Error::denied(
            "an agent cannot change /skills/shared directly; publish the skill for approval instead",
        )
        .with("path", path.escape_debug()));
    }
    Ok(())
}

/// A path that is a personal directory if `root` is a root.
struct Directory<'p> {
    root: &'p str,
    kind: PrincipalKind,
    id: String,
}

impl<'p> Directory<'p> {
    fn at(path: &'p str) -> Option<Self> {
        let (group, name) = split(path);
        let (root, group) = split(group);
        let (kind, id) = personal::owner(group, name)?;
        Some(Self { root, kind, id })
    }

    /// Returns the personal directory that contains a path, with its index among the path's inodes.
    fn around(path: &'p str) -> Option<(Self, usize)> {
        let ends = path.match_indices('/').map(|(end, _)| end);
        let mut each = ends.chain([path.len()]).enumerate();
        each.find_map(|(depth, end)| {
            let directory = Self::at(&path[..end]).filter(|it| has_root_name(it.root))?;
            Some((directory, depth))
        })
    }

    fn is_of(&self, kind: PrincipalKind, id: &str) -> bool {
        self.kind == kind && self.id == id
    }
}

/// Returns whether [`Shares::admit`] must check a change. This is called for every change, so it
/// looks only at names.
fn guards(change: &PendingChange<'_>) -> bool {
    let path = change.path;
    match change.effect {
        Effect::MovesDirectory(_) | Effect::CopiesDirectory(_) => true,
        Effect::Modifies => is_system_skill(path) || is_shared_skill(path),
        _ => {
            is_fixed(path)
                || is_system_skill(path)
                || is_shared_skill(path)
                || above_group(path).is_some()
                || above_group(split(path).0).is_some()
        }
    }
}

fn only_administrators(path: &str) -> Error {
    Error::denied(
        "only administrators can change /skills/system; publish the skill for approval \
         instead",
    )
    .with("path", path.escape_debug())
}

fn not_replaceable(path: &str) -> Error {
    Error::denied(
        "this path is reserved, so only an administrator can move or replace it; use \
         mkdir, or choose another name",
    )
    .with("path", path.escape_debug())
}

impl Shares {
    /// Applies [`guards`] to the path that a change has in the tree.
    pub(super) fn guards(&self, change: &PendingChange<'_>) -> bool {
        let path = self.in_tree(change.path);
        guards(&PendingChange {
            path: &path,
            ..*change
        })
    }

    /// Returns the group of the tree's users, if they can all create their personal directory in this
    /// subzone. They must then be able to enter it without a role.
    pub(super) fn group_that_enters(&self) -> Option<String> {
        let placement = self.placement();
        (self.personal.is_some() && is_top_parent(&placement.path))
            .then(|| placement.id_in_zone(guest::EVERYONE))
    }

    fn in_tree<'p>(&self, path: &'p str) -> Cow<'p, str> {
        self.surroundings()
            .map_or(Cow::Borrowed(path), |it| it.placement.in_tree(path))
    }

    async fn is_root(&self, personal: &Personal, path: &str) -> Result<bool> {
        let is_inherited = self
            .surroundings()
            .is_some_and(|it| it.registered.iter().any(|root| root == path));
        Ok(
            match (&personal.registered, self.placement().in_zone(path)) {
                _ if is_inherited || has_root_name(path) => true,
                (Some(rows), Some(name)) if is_row_name(name) => rows.get(name).await?.is_some(),
                _ => false,
            },
        )
    }

    /// Refuses a change to protected skills. Called only for callers that are not administrators.
    pub(super) fn check_skills(&self, who: &Context, action: Action, path: &str) -> Result<()> {
        let changes = !matches!(action, Action::Stat | Action::Read);
        match changes && self.personal.is_some() {
            true => check_tier(who, &self.in_tree(path)).map_err(|error| self.with_own_path(error)),
            false => Ok(()),
        }
    }

    /// Returns whether a directory has no owner unless an administrator assigns one.
    pub(super) fn is_common(&self, path: &str) -> bool {
        let path = &*self.in_tree(path);
        self.personal.is_some()
            && (is_fixed(path)
                || COMMON.contains(&path)
                || above_group(path).is_some_and(has_root_name))
    }

    /// Returns whether a path is that of a personal directory.
    pub(super) async fn is_personal(&self, path: &str) -> Result<bool> {
        let path = self.in_tree(path);
        match (&self.personal, Directory::at(&path)) {
            (Some(personal), Some(directory)) => self.is_root(personal, directory.root).await,
            _ => Ok(false),
        }
    }

    /// Returns whether the caller may do this without a role. Callers may create their own
    /// directory in `/memories` or `/trajectories`, and a registered agent may use its user's
    /// directory.
    pub(super) async fn opens_personal(
        &self,
        who: &Context,
        action: Action,
        target: Target<'_>,
    ) -> Result<bool> {
        if self.personal.is_none() || who.principal.has_crossed_border() {
            return Ok(false);
        }
        if matches!(action, Action::Create | Action::Write)
            && self.creates_own(who, action, target).await?
        {
            return Ok(!self.is_denied(who, target.inodes)?);
        }
        self.is_for_agent(who, action, target)
    }

    async fn creates_own(&self, who: &Context, action: Action, target: Target<'_>) -> Result<bool> {
        let path = who.principal.placement().in_tree(target.path);
        if is_top_parent(&path) {
            let is_missing = target.inodes.len() <= target.path.matches('/').count();
            return Ok(action == Action::Create && is_missing);
        }
        let above = who.principal.placement().path.matches('/').count();
        let own = Directory::around(&path)
            .filter(|(directory, _)| is_top_root(directory.root) && self.is_own(who, directory));
        match own.map(|(_, depth)| target.inodes.get(depth.saturating_sub(above))) {
            None => Ok(false),
            Some(None) => Ok(true),
            // An earlier step of the same commit may have created it.
            Some(Some(inode)) => Ok(self.places.way_to(*inode).await?.is_none()),
        }
    }

    /// Returns whether the caller is a registered agent whose user may do this in the user's
    /// personal directory.
    pub(super) fn is_for_agent(
        &self,
        who: &Context,
        action: Action,
        target: Target<'_>,
    ) -> Result<bool> {
        let placement = who.principal.placement();
        let path = placement.in_tree(target.path);
        let is_listed = action == Action::Stat && is_top_parent(&path);
        let around = Directory::around(&path);
        let is_exempt = self.personal.is_none() || who.principal.has_crossed_border();
        if is_exempt || !is_listed && around.is_none() {
            return Ok(false);
        }
        let is_agent = self.holder(who).kind == PrincipalKind::Agent;
        let Some(user) = self.user_behind(who).filter(|_| is_agent) else {
            return Ok(false);
        };
        let is_users = around
            .is_some_and(|(it, _)| it.is_of(PrincipalKind::User, placement.id_in_tree(&user)));
        let needed = match action {
            Action::Stat | Action::Read => Access::View,
            _ => Access::Edit,
        };
        let access = (self.relation_store.index()?)
            .rights(
                relations::Principal::User(&escaped(&user)),
                self.clock.now(),
            )
            .access(target.inodes);
        Ok((is_listed || is_users && access >= needed) && !self.is_denied(who, target.inodes)?)
    }

    /// Returns the principal whose roles apply to the caller: its delegator, or else the caller
    /// itself.
    fn holder(&self, who: &Context) -> Principal {
        let delegation = self.delegation(&who.principal);
        delegation.map_or_else(|| (*who.principal).clone(), |chain| chain.from)
    }

    /// Returns the user who is calling, or for whom the calling agent acts.
    #[doc(hidden)]
    #[must_use]
    pub fn user_behind(&self, who: &Context) -> Option<String> {
        let holder = self.holder(who);
        match (holder.kind, who.principal.guest_home()) {
            (PrincipalKind::User, _) => Some(holder.id),
            (_, Some(home)) => home.user.clone(),
            (PrincipalKind::Agent, None) => self.keys.user_of_agent(&holder.id),
            _ => None,
        }
    }

    fn is_own(&self, who: &Context, directory: &Directory<'_>) -> bool {
        let (holder, placement) = (self.holder(who), who.principal.placement());
        let is_users = |id: String| directory.is_of(PrincipalKind::User, placement.id_in_tree(&id));
        directory.is_of(holder.kind, placement.id_in_tree(&holder.id))
            || self.user_behind(who).is_some_and(is_users)
    }

    fn is_denied(&self, who: &Context, inodes: &[u64]) -> Result<bool> {
        if inodes.last() == Some(&CLOSED) {
            return Ok(true);
        }
        let (holder, delegation) = (self.holder(who), self.delegation(&who.principal));
        let agents = delegation.into_iter().flat_map(|chain| chain.agents);
        let mut all =
            (agents.map(|id| (PrincipalKind::Agent, id))).chain([(holder.kind, holder.id)]);
        let (index, now) = (self.relation_store.index()?, self.clock.now());
        if let Some(guest) = who.principal.guest() {
            let groups = Vec::from_iter(guest.groups.iter().map(|id| subject(GROUP, id)));
            let denies =
                |it: &Tuple| it.relation == Role::Denied.as_str() && groups.contains(&it.subject);
            if index.grants(inodes, now).iter().any(denies) {
                return Ok(true);
            }
        }
        Ok(all.any(|(kind, id)| {
            let id = escaped(&id);
            let principal = match kind {
                PrincipalKind::Agent => relations::Principal::Agent(&id),
                _ => relations::Principal::User(&id),
            };
            let rights = index.rights(principal, now);
            rights.denials().any(|inode| inodes.contains(&inode))
        }))
    }

    /// Refuses a commit that would take another principal's personal directory, and restricts the
    /// personal directories that the commit creates.
    pub(super) async fn admit(&self, who: &Context, changes: &[PendingChange<'_>]) -> Result<()> {
        let Some(personal) = &self.personal else {
            return Ok(());
        };
        let (is_admin, mut tuples) = (who.principal.rights == Rights::Admin, Vec::new());
        let changes_groups = changes
            .iter()
            .any(|it| above_group(&self.in_tree(it.path)).is_some());
        for change in changes {
            let (shown, path) = (change.path, self.in_tree(change.path));
            let origin;
            let effect = match change.effect {
                Effect::MovesDirectory(from) => {
                    origin = self.in_tree(from);
                    Effect::MovesDirectory(&origin)
                }
                Effect::CopiesDirectory(from) => {
                    origin = self.in_tree(from);
                    Effect::CopiesDirectory(&origin)
                }
                effect => effect,
            };
            let change = &PendingChange {
                path: &path,
                effect,
                ..*change
            };
            if !is_admin {
                self.check_top(who, change)
                    .await
                    .map_err(|error| self.with_own_path(error))?;
                self.check_nested(personal, change, changes_groups)
                    .await
                    .map_err(|error| self.with_own_path(error))?;
            }
            let Some(directory) = self.arriving(personal, who, change).await? else {
                continue;
            };
            let is_directory = change.effect != Effect::PutsFile;
            if !(is_admin || is_directory && self.is_own(who, &directory)) {
                return Err(Error::denied(
                    "this path is reserved for a personal directory, which only its owner or an administrator can create; choose another path",
                )
                .with("path", shown.escape_debug())
                .with("owner", format!("{}:{}", directory.kind.as_str(), directory.id.escape_debug())));
            }
            // A restored directory keeps its previous roles.
            if is_directory && change.effect != Effect::RestoresDirectory {
                tuples.extend(
                    self.roles_for(who, &directory, change.inode)
                        .map(Change::Write),
                );
            }
        }
        if !tuples.is_empty() {
            let lock = self.relation_store.lock_for_write(&Context::system()).await;
            lock.change(tuples).await?;
        }
        Ok(())
    }

    /// Converts the path in an error from the tree to this zone.
    fn with_own_path(&self, mut error: Error) -> Error {
        for (name, value) in error.context_mut() {
            if name == "path"
                && let Some(path) = self.placement().in_zone(value)
            {
                *value = path.to_owned();
            }
        }
        error
    }

    /// Returns the personal directory whose path a change would occupy, if any.
    async fn arriving<'p>(
        &self,
        personal: &Personal,
        who: &Context,
        change: &PendingChange<'p>,
    ) -> Result<Option<Directory<'p>>> {
        let arrives = !matches!(change.effect, Effect::Removes | Effect::Modifies);
        let Some(directory) = Directory::at(change.path).filter(|_| arrives) else {
            return Ok(None);
        };
        if !self.is_root(personal, directory.root).await? {
            return Ok(None);
        }
        // Below the top level, a source tree may contain such names by chance, so only existing
        // principals count there. Those of other zones are assumed to exist.
        let is_foreign = guest::split(&self.placement().id_in_zone(&directory.id)).is_some();
        let name = format!("{}:{}", directory.kind.as_str(), directory.id);
        let counts = is_top_root(directory.root)
            || is_foreign && change.effect != Effect::PutsFile
            || self.is_own(who, &directory)
            || self.known().await?.one(&name).is_ok();
        Ok(counts.then_some(directory))
    }

    /// Returns the initial roles of a personal directory. A user owns their directory. An agent is
    /// an editor of its directory, and the user who registered the agent owns it.
    fn roles_for(
        &self,
        who: &Context,
        directory: &Directory<'_>,
        inode: u64,
    ) -> impl Iterator<Item = Tuple> {
        let is_own = self.is_own(who, directory);
        let id = match is_own {
            true => who.principal.placement().id_in_zone(&directory.id),
            false => self.placement().id_in_zone(&directory.id),
        };
        let (user, agent) = match directory.kind {
            PrincipalKind::Agent if is_own => (self.user_behind(who), Some(&id)),
            PrincipalKind::Agent => (self.keys.user_of_agent(&id), Some(&id)),
            _ => (Some(id.clone()), None),
        };
        let grant = |role: Role, kind: PrincipalKind, id: &str| {
            Tuple::new(
                Object::file(inode),
                role.as_str(),
                subject(kind.as_str(), id),
            )
        };
        let tuples = [
            Some(Tuple::new(Object::file(inode), STOP, Object::file(inode))),
            user.map(|id| grant(Role::Owner, PrincipalKind::User, &id)),
            agent.map(|id| grant(Role::Editor, PrincipalKind::Agent, id)),
        ];
        tuples.into_iter().flatten()
    }

    /// Protects `/memories`, `/trajectories` and `/skills` from being moved or replaced.
    async fn check_top(&self, who: &Context, change: &PendingChange<'_>) -> Result<()> {
        let path = change.path;
        check_tier(who, path)?;
        match change.effect {
            Effect::MovesDirectory(from) if is_fixed(from) => Err(not_replaceable(from)),
            Effect::Removes if path == SKILLS && self.exists(SYSTEM_SKILLS).await? => {
                Err(only_administrators(path))
            }
            Effect::Removes if path == SKILLS && self.exists(SHARED_SKILLS).await? => {
                check_tier(who, SHARED_SKILLS)
            }
            Effect::CreatesDirectory | Effect::Removes | Effect::Modifies => Ok(()),
            // Only a directory that passed this check can be restored here. Restoring `/skills` is
            // refused because it would bring back removed system skills.
            Effect::RestoresDirectory if path != SKILLS => Ok(()),
            _ if is_fixed(path) => Err(not_replaceable(path)),
            _ => Ok(()),
        }
    }

    /// Refuses to move, copy or restore a directory that would bring personal directories into any
    /// other root, because they would bypass the ownership check.
    async fn check_nested(
        &self,
        personal: &Personal,
        change: &PendingChange<'_>,
        changes_groups: bool,
    ) -> Result<()> {
        let from = match change.effect {
            Effect::MovesDirectory(from) if has_root_name(from) => None,
            Effect::MovesDirectory(from) | Effect::CopiesDirectory(from) => Some(from),
            Effect::RestoresDirectory if !is_top_parent(change.path) => None,
            _ => return Ok(()),
        };
        let brings_any = match (above_group(change.path), from) {
            (Some(root), _) => self.is_root(personal, root).await?,
            (None, Some(from)) if self.is_root(personal, change.path).await? => {
                changes_groups
                    || self.exists(&format!("{from}/{USERS}")).await?
                    || self.exists(&format!("{from}/{AGENTS}")).await?
            }
            _ => false,
        };
        match brings_any {
            true => Err(not_replaceable(change.path)),
            false => Ok(()),
        }
    }

    async fn exists(&self, path: &str) -> Result<bool> {
        let Some(path) = self.placement().in_zone(path) else {
            return Ok(true);
        };
        match self
            .places
            .find(&Context::system(), Action::Stat, path)
            .await
        {
            Err(error) if matches!(error.kind(), Kind::NotFound | Kind::WrongType) => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Returns whether any of these directories is restricted or has a denial.
    pub(super) fn restricts(&self, inodes: &[u64]) -> Result<bool> {
        let tuples = self
            .relation_store
            .index()?
            .grants(inodes, self.clock.now());
        let keeps_out = |tuple: &Tuple| [STOP, Role::Denied.as_str()].contains(&&*tuple.relation);
        Ok(tuples.iter().any(keeps_out))
    }
}
