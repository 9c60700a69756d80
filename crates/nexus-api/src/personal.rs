//! The names of personal directories: `users/ID` and `agents/ID`, below a directory of memories or trajectories.

use crate::PrincipalKind;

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
