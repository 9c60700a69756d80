//! Requests that manage user accounts, logins, and the agents that users own.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::keys::{NewKey, Rights};
use crate::operation::operations;

operations! { "people":
    CreateUser => User:
        "create_user", Post "/api/v2/users", "People/CreateUser", for_admins [Zone; Stays];
    ListUsers => Vec<User>:
        "list_users", Get "/api/v2/users", "People/ListUsers", for_admins [Zone; Stays];
    UpdateUser => User:
        "update_user", Patch "/api/v2/users/{name}", "People/UpdateUser", for_admins [Zone; Stays];
    DeleteUser => User:
        "delete_user", Delete "/api/v2/users/{name}", "People/DeleteUser", for_admins [Zone; Stays];
    OffboardUser => Offboarding:
        "offboard_user", Post "/api/v2/users/{name}/offboard", "People/OffboardUser", for_admins [Zone; Stays];
    DescribeAccessChange => AccessChange:
        "describe_access_change", Get "/api/v2/access-change", "People/DescribeAccessChange", for_admins [Zone; Stays];
    SetPassword => User:
        "set_password", Put "/api/v2/users/{name}/password", "People/SetPassword" [Zone; Stays];
    CreateScimToken => NewKey:
        "create_scim_token", Post "/api/v2/scim-tokens", "People/CreateScimToken", for_admins [Zone; Stays];
    SignIn => NewKey:
        "sign_in", Post "/api/v2/sessions", "People/SignIn" [Zone; Stays];
    RegisterAgent => Agent:
        "register_agent", Post "/api/v2/agents", "People/RegisterAgent" [Zone; Stays];
    ListAgents => Vec<Agent>:
        "list_agents", Get "/api/v2/agents", "People/ListAgents" [Zone; Stays];
    SuspendAgent => Agent:
        "suspend_agent", Post "/api/v2/agents/{name}/suspend", "People/SuspendAgent" [Zone; Stays];
    RemoveAgent => Agent:
        "remove_agent", Delete "/api/v2/agents/{name}", "People/RemoveAgent" [Zone; Stays];
    Heartbeat => Agent:
        "heartbeat", Post "/api/v2/heartbeat", "People/Heartbeat" [Zone; Stays];
}

/// A person with an account.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct User {
    /// The name of the user, as in `user:NAME`.
    pub name: String,
    /// The email address, which identifies the user at their first OpenID Connect login.
    pub email: Option<String>,
    /// The user's subject identifier at the OpenID Connect provider.
    pub subject: Option<String>,
    /// The rights of the user's logins, and the upper limit for the user's keys and agents.
    pub rights: Rights,
    /// Whether the user can sign in with a password.
    pub has_password: bool,
    /// Whether the account is disabled. If so, its keys, logins, agents and links are rejected.
    pub disabled: bool,
    /// When the account was created.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// When the account was deleted.
    #[serde_as(as = "Option<Rfc3339>")]
    pub deleted: Option<Timestamp>,
    /// The user name in the external directory, if a directory manages the account by SCIM.
    pub scim_name: Option<String>,
}

/// Create a user account. Existing keys for this user name become keys of the account.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateUser {
    /// The name of the user, as in `user:NAME`.
    pub name: String,
    /// The email address of the user.
    pub email: Option<String>,
    /// The user's subject identifier at the OpenID Connect provider, for providers that do not
    /// verify email addresses.
    pub subject: Option<String>,
    /// The rights of the user. Defaults to `read-write`.
    pub rights: Option<Rights>,
}

/// List user accounts, including deleted ones.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListUsers {}

/// Change a user account. The change applies from the user's next request.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdateUser {
    /// The name of the user.
    pub name: String,
    /// The new email address. An empty string removes it.
    pub email: Option<String>,
    /// The new OpenID Connect subject identifier. An empty string makes the node identify the user
    /// by email address again.
    pub subject: Option<String>,
    /// The new upper limit of the user's rights.
    pub rights: Option<Rights>,
    /// Whether the account is disabled. Setting this to false also restores a deleted account.
    pub disabled: Option<bool>,
    /// Hand the account to the external directory, which knows the person by this user name. An
    /// empty string takes the account back.
    pub scim_name: Option<String>,
}

/// Create a token with which an external directory manages users and groups at `/scim/v2`.
///
/// The token is accepted nowhere else. It is listed and revoked like an API key.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateScimToken {
    /// When the token expires. By default it never does.
    #[serde_as(as = "Option<Rfc3339>")]
    pub expires: Option<Timestamp>,
}

/// Delete a user account, and end its keys, shares with other nodes, locks and tasks. The user's
/// files remain, and the name cannot be reused.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DeleteUser {
    /// The name of the user.
    pub name: String,
}

/// End all access of a person who leaves, in every zone, and hand over what they owned.
///
/// The account is disabled, and none of its credentials ever works again. Repeat the request until
/// `unreached` is empty.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OffboardUser {
    /// The name of the user.
    pub name: String,
    /// The user who becomes the owner of what they owned. By default, no role changes.
    pub successor: Option<String>,
    /// Report what would happen, and change nothing.
    #[serde(default)]
    pub dry_run: bool,
}

/// The effects of a person's departure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Offboarding {
    /// What has ended.
    pub ended: Vec<OffboardingItem>,
    /// The paths that the person owned.
    pub owned: Vec<OffboardingItem>,
    /// The number of further entries of `ended` and `owned`, which list at most 1,000 each.
    pub omitted: u64,
    /// What may be theirs, and needs an administrator's decision.
    pub undecided: Vec<OffboardingItem>,
    /// The zones in which the work is unfinished, with the reasons.
    pub unreached: Vec<OffboardingItem>,
}

/// One thing that a departure concerns.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OffboardingItem {
    /// The zone that it is in.
    pub zone: String,
    /// A description for people, with the paths of that zone.
    pub description: String,
}

/// Describe in sentences a commit of the operation log that changed roles or users.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DescribeAccessChange {
    /// The revision of a commit whose operation is `relations` or `users`.
    #[serde_as(as = "Number")]
    pub revision: Revision,
}

/// What a commit did to roles or users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct AccessChange {
    /// The changes, with the paths that the files have now.
    pub sentences: Vec<String>,
}

/// Set a user's password, and end that user's logins.
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetPassword {
    /// The name of the user.
    pub name: String,
    /// The new password, at least 8 characters long.
    pub password: String,
    /// The current password. Administrators may omit it.
    pub current: Option<String>,
}

/// Sign in with a password. The request needs no API key, and returns one that is valid for 12
/// hours.
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SignIn {
    /// A user name or an email address.
    pub user: String,
    /// The user's password.
    pub password: String,
}

/// The state of an agent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum AgentState {
    /// The agent has sent no heartbeat for 90 seconds, or none since the node started.
    #[default]
    Offline,
    /// The agent is waiting for work.
    Idle,
    /// The agent is working.
    Busy,
    /// The agent is suspended, and its keys are rejected.
    Suspended,
}

impl AgentState {
    /// Returns the name used in the API and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Offline => "offline",
            Self::Idle => "idle",
            Self::Busy => "busy",
            Self::Suspended => "suspended",
        }
    }
}

/// An agent that belongs to a user.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Agent {
    /// The name of the agent, as in `agent:NAME`.
    pub name: String,
    /// The name of the user who owns the agent.
    pub owner: String,
    /// A human-readable title for the agent.
    pub title: String,
    /// A description of the agent's purpose.
    pub description: String,
    /// The capabilities that the agent declares. They are informational, and grant no rights.
    pub capabilities: Vec<String>,
    /// The current state of the agent.
    pub state: AgentState,
    /// When the agent was registered.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// The time of the agent's last heartbeat.
    #[serde_as(as = "Option<Rfc3339>")]
    pub seen: Option<Timestamp>,
}

/// Register an agent that you own, or update the registration of one.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RegisterAgent {
    /// The name of the agent, as in `agent:NAME`.
    pub name: String,
    /// The user who owns the agent. Only administrators may name someone other than themselves.
    pub owner: Option<String>,
    /// A human-readable title for the agent.
    pub title: Option<String>,
    /// A description of the agent's purpose.
    pub description: Option<String>,
    /// The capabilities that the agent declares. They are informational, and grant no rights.
    #[serde(default)]
    pub capabilities: Vec<String>,
}

/// List your agents. Administrators see all agents.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListAgents {}

/// Suspend an agent, so that its keys are rejected from its next request, or lift a suspension.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SuspendAgent {
    /// The name of the agent.
    pub name: String,
    /// Lift the suspension instead.
    #[serde(default)]
    pub lift: bool,
}

/// Remove an agent and revoke its keys.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveAgent {
    /// The name of the agent.
    pub name: String,
}

/// Report that the calling agent is alive. Send a heartbeat every 30 seconds.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Heartbeat {
    /// Whether the agent is currently working.
    #[serde(default)]
    pub busy: bool,
}
