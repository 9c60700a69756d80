//! The names of personal directories: `users/ID` and `agents/ID`, below a directory of memories or trajectories.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::PrincipalKind;
use crate::path::is_within;

/// The directory that holds the personal directories of users.
pub const USERS: &str = "users";
/// The directory that holds the personal directories of agents.
pub const AGENTS: &str = "agents";

/// The percent sign must be escaped first, because the other escapes contain it.
const ESCAPES: [(&str, &str); 3] = [("%", "%25"), ("/", "%2F"), ("..", "%2E%2E")];

/// Escapes a principal's id for use as a directory name.
#[must_use]
pub fn name(id: &str) -> String {
    let escape = |id: String, (text, code): &(&str, &str)| id.replace(text, code);
    ESCAPES.iter().fold(id.to_owned(), escape)
}

/// Returns the directory name of an agent whose rights were delegated by `delegator`, which is
/// `user:ID` or `agent:ID`. The name is the same for every such delegation. It includes the
/// delegator because anyone can delegate to any agent name.
#[must_use]
pub fn delegated_name(agent: &str, delegator: &str) -> String {
    format!("{}~{}", name(agent), name(delegator).replace('~', "%7E"))
}

/// Returns the owner of the directory `name` in `parent`, or `None` unless `parent` is [`USERS`] or
/// [`AGENTS`]. The directory of a delegated agent belongs to its delegator.
///
/// ```
/// use nexus_api::{PrincipalKind, personal};
///
/// let name = personal::delegated_name("fix~user:eve", "user:a/b~c");
/// assert_eq!(personal::owner("agents", &name), Some((PrincipalKind::User, "a/b~c".into())));
/// assert_eq!(personal::owner("agents", "fixer"), Some((PrincipalKind::Agent, "fixer".into())));
/// ```
#[must_use]
pub fn owner(parent: &str, name: &str) -> Option<(PrincipalKind, String)> {
    let last = name.rsplit_once('~').map(|(_, last)| last);
    let user = last.unwrap_or(name).strip_prefix("user:");
    let agent = last.and_then(|last| last.strip_prefix("agent:"));
    let (kind, id) = match (parent, user, agent) {
        (USERS, ..) => (PrincipalKind::User, name),
        (AGENTS, Some(user), _) => (PrincipalKind::User, user),
        (AGENTS, None, agent) => (PrincipalKind::Agent, agent.unwrap_or(name)),
        _ => return None,
    };
    let unescape = |id: String, (text, code): &(&str, &str)| id.replace(code, text);
    Some((kind, ESCAPES.iter().rfold(id.replace("%7E", "~"), unescape)))
}

/// Where a subzone is in the tree that it was split from. Memories and personal directories are
/// recognised by their paths and names in that tree. The default is a zone that is its own tree.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// `@ZONE/`, with which the ids of the tree's users start in the subzone.
    pub id_prefix: String,
    /// The path of the subzone in the tree.
    pub path: String,
}

impl Placement {
    /// The placement of a zone that is not a subzone.
    pub const TOP: &'static Self = &Self {
        id_prefix: String::new(),
        path: String::new(),
    };

    /// Returns whether the zone is a subzone.
    #[must_use]
    pub fn is_subzone(&self) -> bool {
        !self.path.is_empty()
    }

    /// Converts a path of the zone to a path of the tree.
    #[must_use]
    pub fn in_tree<'p>(&self, path: &'p str) -> Cow<'p, str> {
        match self.is_subzone() && path.starts_with('/') {
            true => [self.path.as_str(), path.trim_end_matches('/')]
                .concat()
                .into(),
            false => path.into(),
        }
    }

    /// Converts a path of the tree to a path of the zone, unless it is outside the zone.
    #[must_use]
    pub fn in_zone<'p>(&self, path: &'p str) -> Option<&'p str> {
        match path.strip_prefix(self.path.as_str())? {
            "" => Some("/"),
            rest => (rest.starts_with('/') || !self.is_subzone()).then_some(rest),
        }
    }

    /// Returns the part of the zone that is in a directory of the tree.
    #[must_use]
    pub fn part_of<'p>(&self, directory: &'p str) -> Option<&'p str> {
        self.in_zone(directory)
            .or_else(|| is_within(&self.path, directory).then_some("/"))
    }

    /// Converts an id in the zone to the id in the tree.
    #[must_use]
    pub fn id_in_tree<'i>(&self, id: &'i str) -> &'i str {
        id.strip_prefix(self.id_prefix.as_str()).unwrap_or(id)
    }

    /// Reverses [`id_in_tree`](Self::id_in_tree). All zones agree on the ids of another zone's users.
    #[must_use]
    pub fn id_in_zone(&self, id: &str) -> String {
        match id.starts_with('@') && id.contains('/') && !id.starts_with("@peer.") {
            true => id.to_owned(),
            false => [self.id_prefix.as_str(), id].concat(),
        }
    }
}

/// What a guest's key says about the directories that the guest uses by default.
#[doc(hidden)]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    /// The directory of the tree to which the key is confined.
    pub directory: Option<String>,
    /// Whether the key also has `/memories` as a prefix.
    pub has_common_memories: bool,
    /// The user who is calling, or for whom the calling agent acts.
    pub user: Option<String>,
}
