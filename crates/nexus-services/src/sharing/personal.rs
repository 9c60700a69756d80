//! Protects the personal directories for memories and trajectories, and the system skills, which
//! only administrators may change.
//!
//! A personal directory is `users/ID` or `agents/ID` below a *root*, which is a directory called
//! `memories` or `trajectories`, or a registered memory directory. Only its owner or an
//! administrator can create it. Its restriction and its owner's role are committed before the
//! directory itself, so it is never open to others. After that, ordinary roles apply. Existing
//! directories are not changed.

use std::sync::Arc;

use nexus_api::Role;
use nexus_api::personal::{self, AGENTS, USERS};
use nexus_kernel::{Error, Kind, Result};
use nexus_relations::{self as relations, Access, Change, Object, Tuple};
use nexus_service_api::{
    Action, Context, Effect, PendingChange, Principal, PrincipalKind, Rights, Service, ServiceRows,
    Settings, Target,
};

use super::effective_access::CLOSED;
use super::files::STOP;
use super::names::{escaped, subject};
use super::shares::Shares;

const ROOT_NAMES: [&str; 2] = ["memories", "trajectories"];
const SKILLS: &str = "/skills";
const SYSTEM_SKILLS: &str = "/skills/system";
/// All users share these directories, so the user who happens to create one does not own it.
const COMMON: [&str; 8] = [
    "/memories/zone",
    "/memories/global",
    "/playbooks",
    "/skills/shared",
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

    async fn is_root(&self, path: &str) -> Result<bool> {
        Ok(match &self.registered {
            _ if has_root_name(path) => true,
            Some(rows) if is_row_name(path) => rows.get(path).await?.is_some(),
            _ => false,
        })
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
pub(super) fn guards(change: &PendingChange<'_>) -> bool {
    let path = change.path;
    match change.effect {
        Effect::MovesDirectory(_) | Effect::CopiesDirectory(_) => true,
        Effect::Modifies => is_system_skill(path),
        _ => {
            is_fixed(path)
                || is_system_skill(path)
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
    /// Refuses a change to the system skills. Called only for callers that are not administrators.
    pub(super) fn check_system_skills(&self, action: Action, path: &str) -> Result<()> {
        let changes = !matches!(action, Action::Stat | Action::Read);
        match changes && self.personal.is_some() && is_system_skill(path) {
            true => Err(only_administrators(path)),
            false => Ok(()),
        }
    }

    /// Returns whether a directory has no owner unless an administrator assigns one.
    pub(super) fn is_common(&self, path: &str) -> bool {
        self.personal.is_some()
            && (is_fixed(path)
                || COMMON.contains(&path)
                || above_group(path).is_some_and(has_root_name))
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
        if self.personal.is_none() || who.principal.guest().is_some() {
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
        if is_top_parent(target.path) {
            let is_missing = target.inodes.len() <= target.path.matches('/').count();
            return Ok(action == Action::Create && is_missing);
        }
        let own = Directory::around(target.path)
            .filter(|(directory, _)| is_top_root(directory.root) && self.is_own(who, directory));
        match own.map(|(_, depth)| target.inodes.get(depth)) {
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
        let is_listed = action == Action::Stat && is_top_parent(target.path);
        let around = Directory::around(target.path);
        let is_exempt = self.personal.is_none() || who.principal.guest().is_some();
        if is_exempt || !is_listed && around.is_none() {
            return Ok(false);
        }
        let Some(user) = self.user_of(&self.holder(who)) else {
            return Ok(false);
        };
        let is_users = around.is_some_and(|(it, _)| it.is_of(PrincipalKind::User, &user));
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
        let delegation = self.keys.delegation(&who.principal);
        delegation.map_or_else(|| (*who.principal).clone(), |chain| chain.from)
    }

    fn user_of(&self, holder: &Principal) -> Option<String> {
        (holder.kind == PrincipalKind::Agent).then(|| self.keys.user_of_agent(&holder.id))?
    }

    fn is_own(&self, who: &Context, directory: &Directory<'_>) -> bool {
        let holder = self.holder(who);
        directory.is_of(holder.kind, &holder.id)
            || (self.user_of(&holder)).is_some_and(|id| directory.is_of(PrincipalKind::User, &id))
    }

    fn is_denied(&self, who: &Context, inodes: &[u64]) -> Result<bool> {
        if inodes.last() == Some(&CLOSED) {
            return Ok(true);
        }
        let (holder, delegation) = (self.holder(who), self.keys.delegation(&who.principal));
        let agents = delegation.into_iter().flat_map(|chain| chain.agents);
        let mut all =
            (agents.map(|id| (PrincipalKind::Agent, id))).chain([(holder.kind, holder.id)]);
        let (index, now) = (self.relation_store.index()?, self.clock.now());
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
        let changes_groups = changes.iter().any(|it| above_group(it.path).is_some());
        for change in changes {
            if !is_admin {
                self.check_top(change).await?;
                self.check_nested(personal, change, changes_groups).await?;
            }
            let Some(directory) = self.arriving(personal, who, change).await? else {
                continue;
            };
            let is_directory = change.effect != Effect::PutsFile;
            if !(is_admin || is_directory && self.is_own(who, &directory)) {
                return Err(Error::denied(
                    "this path is reserved for a personal directory, which only its owner or an administrator can create; choose another path",
                )
                .with("path", change.path.escape_debug())
                .with("owner", format!("{}:{}", directory.kind.as_str(), directory.id.escape_debug())));
            }
            // A restored directory keeps its previous roles.
            if is_directory && change.effect != Effect::RestoresDirectory {
                tuples.extend(self.roles_for(&directory, change.inode).map(Change::Write));
            }
        }
        if !tuples.is_empty() {
            let lock = self.relation_store.lock_for_write(&Context::system()).await;
            lock.change(tuples).await?;
        }
        Ok(())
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
        if !personal.is_root(directory.root).await? {
            return Ok(None);
        }
        // Below the top level, a source tree may contain such names by chance, so only existing
        // principals count there.
        let name = format!("{}:{}", directory.kind.as_str(), directory.id);
        let counts = is_top_root(directory.root)
            || self.is_own(who, &directory)
            || self.known().await?.one(&name).is_ok();
        Ok(counts.then_some(directory))
    }

    /// Returns the initial roles of a personal directory. A user owns their directory. An agent is
    /// an editor of its directory, and the user who registered the agent owns it.
    fn roles_for(&self, directory: &Directory<'_>, inode: u64) -> impl Iterator<Item = Tuple> {
        let (user, agent) = match directory.kind {
            PrincipalKind::Agent => (self.keys.user_of_agent(&directory.id), Some(&directory.id)),
            _ => (Some(directory.id.clone()), None),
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
    async fn check_top(&self, change: &PendingChange<'_>) -> Result<()> {
        let path = change.path;
        match change.effect {
            _ if is_system_skill(path) => Err(only_administrators(path)),
            Effect::MovesDirectory(from) if is_fixed(from) => Err(not_replaceable(from)),
            Effect::Removes if path == SKILLS && self.exists(SYSTEM_SKILLS).await? => {
                Err(only_administrators(path))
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
            (Some(root), _) => personal.is_root(root).await?,
            (None, Some(from)) if personal.is_root(change.path).await? => {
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
