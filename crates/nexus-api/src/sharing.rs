//! Requests that share files by granting roles, restrict directories, explain access and manage
//! groups.

use std::collections::BTreeSet;

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "sharing":
    Share => Sharing: "share", Post "/api/v2/shares", "Shares/Share" [Path(path); CrossesAndFollows, subject(with)];
    Unshare => Sharing: "unshare", Delete "/api/v2/shares", "Shares/Unshare"
        [Path(path); CrossesAndFollows, subject(with)];
    Restrict => Sharing: "restrict", Post "/api/v2/shares/restrict", "Shares/Restrict" [Path(path); CrossesAndFollows];
    GetSharing => Sharing: "who", Get "/api/v2/shares", "Shares/Who" [Path(path); Crosses];
    ExplainAccess => Verdict: "why", Get "/api/v2/shares/why", "Shares/Why"
        [Path(path); Crosses, subject(subject), names(groups)];
    ChangeGroup => Group: "change_group", Post "/api/v2/groups", "Shares/ChangeGroup", for_admins [Zone; Stays];
    ListGroups => Vec<Group>: "list_groups", Get "/api/v2/groups", "Shares/ListGroups", for_admins [Zone; Stays];
}

/// The access that a subject has to a file, or to a directory and everything in it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum Role {
    /// May read.
    #[default]
    Viewer,
    /// May read and change.
    Editor,
    /// May read, change and share.
    Owner,
    /// Has no access, regardless of other grants.
    Denied,
}

impl Role {
    /// All roles.
    pub const ALL: [Self; 4] = [Self::Viewer, Self::Editor, Self::Owner, Self::Denied];

    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Editor => "editor",
            Self::Owner => "owner",
            Self::Denied => "denied",
        }
    }
}

/// Grant a role on a file or directory, replacing the subject's existing role there.
///
/// Only owners may share. The role applies from the next request, and follows the file through
/// renames.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Share {
    /// The path of the file or directory.
    pub path: String,
    /// The subject to share with: `user:ID`, `agent:ID`, `group:ID`, a bare id if it is
    /// unambiguous, or `everyone`.
    pub with: String,
    /// The role to grant. Defaults to `viewer`.
    #[serde(default)]
    pub role: Role,
    /// When the grant expires.
    #[serde_as(as = "Option<Rfc3339>")]
    pub until: Option<Timestamp>,
}

/// Revoke the role that a subject was granted on a file or directory.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Unshare {
    /// The path of the file or directory.
    pub path: String,
    /// The subject whose role is revoked.
    pub with: String,
}

/// Restrict a directory, so that it is visible only to administrators and to those it is shared
/// with.
///
/// Roles granted on its parent directories do not apply inside it. The caller remains an owner.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Restrict {
    /// The path of the directory.
    pub path: String,
    /// Lift the restriction instead.
    #[serde(default)]
    pub lift: bool,
}

/// Show who has which role on a file or directory, and where each role was granted.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetSharing {
    /// The path of the file or directory.
    pub path: String,
    /// Also return `origin_restricted`. For a key that can only propose, the path is then one in its
    /// proposal, and the other fields describe the proposal's private fork.
    #[serde(default)]
    pub origin: bool,
}

/// The access rules that apply to a file or directory.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Sharing {
    /// The path, after resolving symbolic links.
    pub path: String,
    /// The nearest restricted directory. If there is none, any key that is not denied has the
    /// access that its rights and prefix allow.
    pub restricted_at: Option<String>,
    /// The grants that apply to the path, nearest first.
    pub grants: Vec<Grant>,
    /// The revision of the last commit that changed any role.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The other hard links to the file, at most 100. Each gives access according to the roles of
    /// its own directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hard_links: Vec<HardLinkAccess>,
    /// Whether the path is a directory in a proposal or in a run's fork whose original has a restriction
    /// or a denial of its own, however it was renamed since. It is also `true` if the caller may not read
    /// the original. Present only if `origin` was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin_restricted: Option<bool>,
}

impl Sharing {
    /// Returns whether the path has a restriction or a denial of its own.
    #[doc(hidden)]
    #[must_use]
    pub fn has_own_restriction(&self) -> bool {
        let is_denial = |it: &Grant| it.role == Role::Denied && it.path == self.path;
        self.restricted_at.as_ref() == Some(&self.path) || self.grants.iter().any(is_denial)
    }

    /// Returns the subjects that can read under the rules `after`, but not under these.
    #[doc(hidden)]
    #[must_use]
    pub fn new_readers(&self, after: &Self) -> BTreeSet<String> {
        let named = |sharing: &Self, denied: bool| -> BTreeSet<String> {
            let grants = sharing.grants.iter();
            let grants = grants.filter(|grant| (grant.role == Role::Denied) == denied);
            grants.map(|grant| grant.subject.clone()).collect()
        };
        let is_open = |sharing: &Self| {
            sharing.restricted_at.is_none() || named(sharing, false).contains("everyone")
        };
        let mut new = &(&named(after, false) - &named(self, false)) - &named(after, true);
        let no_longer_denied = &named(self, true) - &named(after, true);
        if is_open(self) || is_open(after) {
            new.retain(|name| name.starts_with("link:"));
        }
        match (is_open(self), is_open(after)) {
            (false, true) => _ = new.insert("everyone with a key".into()),
            (true, true) => new.extend(no_longer_denied),
            (_, false) => new.extend(&no_longer_denied & &named(after, false)),
        }
        new
    }

    /// Returns the warning for what was moved or copied to `path` in another zone, if more people can read it
    /// there. Rules are `None` if they are unknown, as those of a peer are.
    #[doc(hidden)]
    #[must_use]
    pub fn warning_between_zones(
        before: Option<Self>,
        after: Option<Self>,
        path: &str,
    ) -> Option<String> {
        let plain = |mut sharing: Self| {
            sharing.grants.retain(|it| it.subject != "group:+admins");
            for grant in &mut sharing.grants {
                if grant.subject == "group:+everyone" {
                    "everyone".clone_into(&mut grant.subject);
                }
            }
            sharing
        };
        match (before.map(plain), after.map(plain)) {
            (Some(before), Some(after)) => {
                let new = Vec::from_iter(before.new_readers(&after)).join(", ");
                (!new.is_empty()).then(|| {
                    format!("{path} can now be read by {new}, because roles stay in their zone")
                })
            }
            (Some(before), None) if before.restricted_at.is_none() => None,
            _ => Some(format!(
                "more people may now be able to read {path}, because roles stay in their zone; check the roles there"
            )),
        }
    }
}

/// The access to a file through one of its other hard links.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct HardLinkAccess {
    /// The path of the link. Absent if it is hidden from the caller.
    pub path: Option<String>,
    /// Whether the link is in a restricted directory. If not, any key that is not denied may use
    /// it.
    pub restricted: bool,
    /// The grants that apply to the link. For a hidden link they are returned only to the file's
    /// owners, and with empty paths.
    pub grants: Vec<Grant>,
}

/// A role that was granted to a subject.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Grant {
    /// The path on which the role was granted.
    pub path: String,
    /// The subject: `user:ID`, `agent:ID`, `group:ID` or `everyone`.
    pub subject: String,
    /// The role that was granted.
    pub role: Role,
    /// When the grant expires.
    #[serde_as(as = "Option<Rfc3339>")]
    pub until: Option<Timestamp>,
}

/// Explain why a subject does or does not have a role on a file or directory.
///
/// Anyone may check their own access. Owners may also check the access of others.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExplainAccess {
    /// The path of the file or directory.
    pub path: String,
    /// The user or agent to check.
    pub subject: String,
    /// The minimum role to check for. Defaults to `viewer`.
    #[serde(default)]
    pub role: Role,
    /// If the subject is a guest, the groups that it brings along, such as `group:@root/engineers`.
    /// A request that crosses a mount gets them automatically.
    #[serde(default)]
    pub groups: Vec<String>,
}

/// The result of a permission check, with its reasons.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Verdict {
    /// Whether access is allowed.
    pub allowed: bool,
    /// Human-readable explanations of what grants or prevents the access.
    pub reasons: Vec<String>,
}

/// Add members to a group, or remove them. A group exists as long as it has members.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ChangeGroup {
    /// The name of the group.
    pub name: String,
    /// The users, agents and groups to add.
    #[serde(default)]
    pub add: Vec<String>,
    /// The members to remove.
    #[serde(default)]
    pub remove: Vec<String>,
}

/// List the groups and their members.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListGroups {}

/// A named set of users, agents and groups that can be granted a role together.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Group {
    /// The name of the group.
    pub name: String,
    /// The members, each as `kind:id`.
    pub members: Vec<String>,
    /// The name in the external directory, if a directory manages the group by SCIM.
    pub scim_name: Option<String>,
}
