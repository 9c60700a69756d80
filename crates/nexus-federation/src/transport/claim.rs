//! [`Claim`]: who is acting, as one zone tells the next. The caller's key never travels.

use std::sync::Arc;

use nexus_api::path::is_within;
use nexus_api::personal::Home;
use nexus_api::{MOUNT_DEPTH_MAX, PrincipalKind, ROOT_ZONE, Right, Rights};
use nexus_kernel::{Error, Result};
use nexus_service_api::guest::{self, ADMINS, EVERYONE, mount_ended};
use nexus_service_api::{Context, Delegation, Guest, Principal, Revocation, join_prefixes};
use nexus_services::sharing::Shares;
use serde::{Deserialize, Serialize};

use crate::mounts::mapping::rebase;
use crate::mounts::router::merging::is_closed;
use crate::mounts::rules::Version;
use crate::mounts::space::Point;
use crate::mounts::{links, names};
use crate::records::{Reference, ReferenceKind, Target, site_of};
use crate::site::is_root_administrator;
use crate::state::Federation;
use crate::transport::sent::{from_base64, to_base64};

/// The header in which a peer states who is acting.
pub const GUEST_HEADER: &str = "x-nexus-guest";
const HEADER_BYTES_MAX: usize = 8 << 10;
const NAME_BYTES_MAX: usize = 512;

/// The identity of a caller, with all names as its present zone writes them.
#[derive(Serialize, Deserialize)]
pub(crate) struct Claim {
    actor: Actor,
    /// The public id of the caller's key.
    key: String,
    groups: Vec<String>,
    /// The principal that delegated its rights, and the agents that they passed through.
    delegation: Option<(Actor, Vec<String>)>,
    on_behalf_of: Option<String>,
    key_may_write: bool,
    is_read_only_mount: bool,
    /// The paths, relative to the mounted directory, to which the key is confined.
    prefixes: Vec<String>,
    /// The number of mounts crossed, including this one.
    depth: usize,
    /// Whether the caller, or its delegator, stays an administrator. A peer is not believed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    administers: bool,
    /// For a subzone, the rules that it must have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rules: Option<Version>,
    /// Whether the caller enters that subzone by a further mount, which is a border.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_at_border: bool,
    #[serde(default)]
    home: Home,
}

#[derive(Serialize, Deserialize)]
struct Actor {
    id: String,
    is_agent: bool,
}

impl Actor {
    fn of(who: &Principal) -> Self {
        Self {
            id: who.id.clone(),
            is_agent: who.kind == PrincipalKind::Agent,
        }
    }

    /// Returns the principal that this actor is in `zone`, where `name` gives it its id.
    fn abroad(&self, name: impl Fn(&String) -> String, zone: &str, rights: Rights) -> Principal {
        Principal {
            kind: if self.is_agent {
                PrincipalKind::Agent
            } else {
                PrincipalKind::User
            },
            id: name(&self.id),
            key_id: None,
            zone: zone.to_owned(),
            rights,
            prefix: None,
            expires: None,
            revocation: Revocation::default(),
        }
    }
}

/// Returns the groups that a caller takes through a mount. A delegated key has those of its
/// delegator, and a guest keeps those that it came with.
pub(crate) fn groups(shares: &Shares, who: &Principal) -> Result<Vec<String>> {
    let delegation = shares.delegation(who);
    let holder = delegation.as_ref().map_or(who, |chain| &chain.from);
    let mut groups = shares.groups_of(holder)?;
    match who.guest() {
        Some(guest) => groups.extend_from_slice(&guest.groups),
        None if holder.rights == Rights::Admin => {
            groups.extend([EVERYONE, ADMINS].map(String::from));
        }
        None => groups.push(EVERYONE.to_owned()),
    }
    Ok(groups)
}

/// Returns the paths that are both within the key's prefixes and within `directory`.
pub(crate) fn common_prefixes(who: &Principal, directory: &str) -> Vec<String> {
    if who.prefix.is_none() || who.prefixes().any(|prefix| is_within(directory, prefix)) {
        return vec![directory.to_owned()];
    }
    let inside = who.prefixes().filter(|prefix| is_within(prefix, directory));
    inside.map(str::to_owned).collect()
}

impl Claim {
    /// Describes a caller that passes through a mount point.
    pub(crate) fn of(shares: &Shares, context: &Context, point: &Point) -> Result<Self> {
        let who = &*context.principal;
        let delegation = shares.delegation(who);
        let holder = delegation.as_ref().map_or(who, |chain| &chain.from);
        if who.guest().is_none()
            && [who, holder]
                .iter()
                .any(|it| guest::split(&it.id).is_some())
        {
            return Err(Error::denied(
                "this key's id looks like the name of a guest, so it cannot cross a mount; ask an \
                 administrator for a key with another id",
            ));
        }
        let mut prefixes = common_prefixes(who, &point.path);
        prefixes.retain_mut(|prefix| rebase(prefix, &point.path, "/"));
        if prefixes.is_empty() {
            return Err(Error::denied(
                "the mount is outside this key's prefix; ask an administrator for a wider key",
            ));
        }
        Ok(Self {
            actor: Actor::of(who),
            key: who.key_id.clone().unwrap_or_default(),
            groups: groups(shares, who)?,
            delegation: delegation.map(|chain| (Actor::of(&chain.from), chain.agents)),
            on_behalf_of: context.on_behalf_of.as_deref().map(str::to_owned),
            key_may_write: who.rights > Rights::ReadOnly
                && (who.proposal().is_none() || point.mount.is_of_proposal()),
            is_read_only_mount: point.mount.read_only || who.guest().is_some_and(|it| it.read_only),
            prefixes,
            depth: who.guest().map_or(0, |guest| guest.depth) + 1,
            administers: false,
            rules: None,
            is_at_border: false,
            home: sent_home(shares, context, point),
        })
    }

    /// Describes a caller that passes to a zone of the same cluster. An administrator stays one in a
    /// subzone. Elsewhere only those of the root zone do, for an operation that needs it.
    pub(crate) async fn within_cluster(
        context: &Context,
        point: &Point,
        needed: Right,
    ) -> Result<Self> {
        let (shares, who) = (&point.site.state.shares, &*context.principal);
        let mut claim = Self::of(shares, context, point)?;
        // The prefix of a link confines it, but does not make roles apply to its creator.
        let is_link = needed == Right::Read && links::is_for_link(context);
        let is_admin = who.rights == Rights::Admin
            && (who.prefix.is_none() || is_link)
            && !claim.is_read_only_mount;
        let state = &point.site.state;
        if point.mount.is_subfork() && claim.key_may_write {
            claim.is_read_only_mount |= !state.may_change_subfork(who, point.mount.ino).await?;
        }
        if let Some(subzone) = state.subzone_behind(&point.mount) {
            claim.rules = Some(point.site.hand_down(&subzone).await?);
            claim.administers = shares
                .delegation(who)
                .map_or(is_admin, |it| it.from.rights == Rights::Admin);
            return Ok(claim);
        }
        if let Some(subzone) = state.subzone_at(&point.mount) {
            claim.is_at_border = true;
            claim.rules = match point.site.hand_down(&subzone).await {
                // The zone has been restored, and is no longer a subzone.
                Err(error) if is_closed(&error) => None,
                version => Some(version?),
            };
        }
        if is_admin && needed == Right::Admin {
            let home = guest::split(&who.id).map_or(&*who.zone, |(home, _)| home);
            claim.administers = home == ROOT_ZONE || is_root_administrator(who);
        }
        Ok(claim)
    }

    pub(crate) fn to_header(&self) -> Result<String> {
        let header = to_base64(self);
        if header.len() > HEADER_BYTES_MAX {
            return Err(Error::limit(
                "you are in too many groups to be described to a peer; use a key with fewer groups",
            )
            .with("groups", self.groups.len()));
        }
        Ok(header)
    }

    /// Reads what a peer states. A peer is believed only about its own users, because
    /// [`admit`](Self::admit) puts its name before every name.
    pub(crate) fn from_header(header: &str) -> Result<Self> {
        let header = Some(header).filter(|it| it.len() <= HEADER_BYTES_MAX);
        let claim = header.and_then(from_base64::<Self>);
        claim.filter(Self::is_well_formed).ok_or_else(|| {
            Error::invalid("the peer did not state in a valid form who is acting")
                .with("header", GUEST_HEADER)
        })
    }

    fn is_well_formed(&self) -> bool {
        let delegation = self.delegation.iter();
        let delegation = delegation.flat_map(|(from, agents)| agents.iter().chain([&from.id]));
        let mut names = delegation
            .chain(&self.groups)
            .chain(&self.on_behalf_of)
            .chain(&self.home.user)
            .chain([&self.actor.id]);
        let is_plain = |text: &String| {
            text.len() <= NAME_BYTES_MAX
                && !text.contains(|c: char| c.is_control() || c.is_whitespace())
        };
        let is_path = |path: &String| nexus_fs::normalize(path).ok() == Some(path);
        names.all(|name| !name.is_empty() && is_plain(name))
            && is_plain(&self.key)
            && !self.prefixes.is_empty()
            && self
                .prefixes
                .iter()
                .chain(&self.home.directory)
                .all(is_path)
    }

    /// Replaces the principal of `context` with the guest that the caller is in `zone`.
    #[nexus_macros::declare_send]
    pub(crate) async fn admit(
        self,
        zone: &Federation,
        reference: &Reference,
        context: &mut Context,
    ) -> Result<()> {
        check_depth(self.depth)?;
        let home = reference.holder.as_deref().ok_or_else(mount_ended)?;
        let site = zone.joined_as.as_deref().filter(|_| !names::is_peer(home));
        let at_site = site.map(|site| names::home_at_site(site, home));
        let home = at_site.as_deref().unwrap_or(home);
        // Any site of a shared zone can forge its users and groups, so all stay under that zone's name.
        let is_from_sites = site_of(&reference.id).is_some();
        let abroad = |id: &String| match is_from_sites {
            true => guest::qualify(home, id),
            false => names::abroad(home, id),
        };
        let rights = if self.key_may_write {
            Rights::ReadWrite
        } else {
            Rights::ReadOnly
        };
        let is_trusted =
            matches!(reference.kind, ReferenceKind::Local) && !zone.is_shared() && !is_from_sites;
        if let Some(version) = self.rules.filter(|_| is_trusted) {
            zone.inheritance.check(version).await?;
        }
        let held = if self.administers && is_trusted {
            Rights::Admin
        } else {
            rights
        };
        let own = self.delegation.as_ref().map_or(held, |_| rights);
        let mut principal = self.actor.abroad(abroad, &zone.name, own);
        // Idempotency keys and open files are counted by key, and two zones may use the same id.
        principal.key_id = Some([&reference.id, ":", &self.key].concat());
        principal.expires = context.principal.expires;
        if self.prefixes != ["/"] {
            let (top, mut prefixes) = (
                zone.mounted_directory(reference.directory).await?,
                self.prefixes,
            );
            prefixes.retain_mut(|prefix| rebase(prefix, "/", &top));
            principal.prefix = join_prefixes(&prefixes);
        }
        let guest = Guest {
            from: home.to_owned(),
            directory: reference.directory,
            groups: self.groups.iter().map(abroad).collect(),
            delegation: self.delegation.map(|(from, agents)| Delegation {
                from: from.abroad(abroad, &zone.name, held),
                agents: agents.iter().map(abroad).collect(),
            }),
            read_only: self.is_read_only_mount || reference.read_only,
            depth: self.depth,
            mount: reference.revocation.clone(),
            key: context.principal.revocation.clone(),
        };
        let (user, is_subzone) = (
            self.home.user.as_ref().map(abroad),
            self.rules.is_some() && !self.is_at_border && !names::is_peer(home) && !is_from_sites,
        );
        let border = (!is_subzone).then_some(reference.directory);
        let housed = zone.with_home(
            principal.visiting(guest),
            Home { user, ..self.home },
            border,
        );
        context.principal = Arc::new(housed.await?);
        context.on_behalf_of = self.on_behalf_of.map(|it| actor_abroad(abroad, &it).into());
        Ok(())
    }
}

fn check_depth(depth: usize) -> Result<()> {
    if depth <= MOUNT_DEPTH_MAX {
        return Ok(());
    }
    Err(
        Error::limit("too many mounts on the path; the mounts probably form a loop")
            .with("mounts_max", MOUNT_DEPTH_MAX)
            .with("loop", true),
    )
}

fn actor_abroad(name: impl Fn(&String) -> String, actor: &str) -> String {
    let (kind, id) = actor
        .split_once(':')
        .filter(|(kind, _)| *kind == "agent")
        .unwrap_or(("user", actor.trim_start_matches("user:")));
    format!("{kind}:{}", name(&id.to_owned()))
}

/// Describes the home of a caller that passes a mount point. A subzone gets its path in the tree.
fn sent_home(shares: &Shares, context: &Context, point: &Point) -> Home {
    let (who, is_subzone) = (&*context.principal, point.mount.is_subzone());
    let directory = match who.home_directory() {
        Some(home) if is_subzone && who.guest().is_some() => Some(home.to_owned()),
        Some(home) if is_subzone => Some(shares.placement().in_tree(home).into_owned()),
        _ => home_beyond(who, point),
    };
    Home {
        directory,
        has_common_memories: is_subzone && who.has_common_memories(),
        user: shares.user_behind(context),
    }
}

/// Returns the caller's home directory relative to a mount point, if it is in that other zone.
pub(crate) fn home_beyond(who: &Principal, point: &Point) -> Option<String> {
    let mut home = who.placement().in_zone(who.home_directory()?)?.to_owned();
    (point.mount.target != Target::Here && rebase(&mut home, &point.path, "/")).then_some(home)
}
