//! Who may use which files.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "sharing":
    Share => Sharing: "share", Post "/api/v2/shares", "Shares/Share" [Path(path)];
    Unshare => Sharing: "unshare", Delete "/api/v2/shares", "Shares/Unshare" [Path(path)];
    Restrict => Sharing: "restrict", Post "/api/v2/shares/restrict", "Shares/Restrict" [Path(path)];
    GetSharing => Sharing: "who", Get "/api/v2/shares", "Shares/Who" [Path(path)];
    ExplainAccess => Verdict: "why", Get "/api/v2/shares/why", "Shares/Why" [Path(path)];
    ChangeGroup => Group: "change_group", Post "/api/v2/groups", "Shares/ChangeGroup", for_admins [Zone];
    ListGroups => Vec<Group>: "list_groups", Get "/api/v2/groups", "Shares/ListGroups", for_admins [Zone];
}

/// What somebody is to a file, or to a directory and all below it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum Role {
    /// May read.
    #[default]
    Viewer,
    /// May change, too.
    Editor,
    /// May share, too.
    Owner,
    /// May do nothing, whatever else is granted.
    Denied,
}

impl Role {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Viewer, Self::Editor, Self::Owner, Self::Denied];

    /// The name as people and doors write it.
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

/// Give somebody a role on a file or directory, in place of the one they had there.
///
/// For its owners. The role follows it through renames, and holds from the next request on.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Share {
    /// What.
    pub path: String,
    /// With whom: `user:ID`, `agent:ID`, `group:ID`, an id that only one of them has, or `everyone`.
    pub with: String,
    /// As what; `viewer` unless given.
    #[serde(default)]
    pub role: Role,
    /// When it ends by itself.
    #[serde_as(as = "Option<Rfc3339>")]
    pub until: Option<Timestamp>,
}

/// Take the role away that somebody was given on a file or directory.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Unshare {
    /// What.
    pub path: String,
    /// From whom.
    pub with: String,
}

/// Make a directory private: it is there only for those it is shared with, and for administrators.
///
/// Nothing that is granted above it counts in it. Whoever restricts it stays its owner.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Restrict {
    /// The directory.
    pub path: String,
    /// Take the restriction away instead.
    #[serde(default)]
    pub lift: bool,
}

/// Who has which role on a file or directory, and from where.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetSharing {
    /// What.
    pub path: String,
}

/// Who may use a file or directory.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Sharing {
    /// What, after following links.
    pub path: String,
    /// The nearest restricted directory. Without one, every key that is not denied may do here what its
    /// rights and prefix allow.
    pub restricted_at: Option<String>,
    /// The roles that count here, the nearest first.
    pub grants: Vec<Grant>,
    /// The last commit that changed anybody's role.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The other names of a file, 100 at most. Each gives access by the roles of its own directory.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hard_links: Vec<HardLinkAccess>,
}

/// Who may use a file through another of its names.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct HardLinkAccess {
    /// The name; none if it is hidden from the caller.
    pub path: Option<String>,
    /// Whether it is in a restricted directory. If not, every key that is not denied may use it.
    pub restricted: bool,
    /// The roles that count there. For a hidden name only the file's owners get them, with empty paths.
    pub grants: Vec<Grant>,
}

/// A role that somebody was given.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Grant {
    /// On what.
    pub path: String,
    /// To whom: `user:ID`, `agent:ID`, `group:ID` or `everyone`.
    pub subject: String,
    /// Which.
    pub role: Role,
    /// When it ends.
    #[serde_as(as = "Option<Rfc3339>")]
    pub until: Option<Timestamp>,
}

/// Why somebody has a role on a file or directory, or why not.
///
/// Everybody may ask about themselves, and owners about others.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExplainAccess {
    /// On what.
    pub path: String,
    /// A user or an agent.
    pub subject: String,
    /// At least which role; `viewer` unless given.
    #[serde(default)]
    pub role: Role,
}

/// Whether somebody may, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Verdict {
    /// Whether they may.
    pub allowed: bool,
    /// What proves it, or what stands in the way; for people to read.
    pub reasons: Vec<String>,
}

/// Add members to a group, or remove them. A group is there while it has members.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ChangeGroup {
    /// Its name.
    pub name: String,
    /// Users, agents and groups that join.
    #[serde(default)]
    pub add: Vec<String>,
    /// Those that leave.
    #[serde(default)]
    pub remove: Vec<String>,
}

/// The groups and their members.
#[derive(Clone, Copy, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListGroups {}

/// Users, agents and groups that are shared with together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Group {
    /// Its name.
    pub name: String,
    /// Each as `kind:id`.
    pub members: Vec<String>,
}
