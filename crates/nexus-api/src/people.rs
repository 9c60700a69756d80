//! Users, and the agents that belong to them.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::Rfc3339;
use crate::keys::{NewKey, Rights};
use crate::operation::operations;

operations! { "people":
    CreateUser => User:
        "create_user", Post "/api/v2/users", "People/CreateUser", for_admins [Zone];
    ListUsers => Vec<User>:
        "list_users", Get "/api/v2/users", "People/ListUsers", for_admins [Zone];
    UpdateUser => User:
        "update_user", Patch "/api/v2/users/{name}", "People/UpdateUser", for_admins [Zone];
    DeleteUser => User:
        "delete_user", Delete "/api/v2/users/{name}", "People/DeleteUser", for_admins [Zone];
    SetPassword => User:
        "set_password", Put "/api/v2/users/{name}/password", "People/SetPassword" [Zone];
    SignIn => NewKey:
        "sign_in", Post "/api/v2/sessions", "People/SignIn" [Zone];
    RegisterAgent => Agent:
        "register_agent", Post "/api/v2/agents", "People/RegisterAgent" [Zone];
    ListAgents => Vec<Agent>:
        "list_agents", Get "/api/v2/agents", "People/ListAgents" [Zone];
    SuspendAgent => Agent:
        "suspend_agent", Post "/api/v2/agents/{name}/suspend", "People/SuspendAgent" [Zone];
    RemoveAgent => Agent:
        "remove_agent", Delete "/api/v2/agents/{name}", "People/RemoveAgent" [Zone];
    Heartbeat => Agent:
        "heartbeat", Post "/api/v2/heartbeat", "People/Heartbeat" [Zone];
}

/// A person with an account.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct User {
    /// As in `user:NAME`.
    pub name: String,
    /// By which a provider of OpenID Connect finds them the first time.
    pub email: Option<String>,
    /// What that provider calls them.
    pub subject: Option<String>,
    /// What their sessions have, and the most that their keys and agents have.
    pub rights: Rights,
    /// Whether they can sign in by one.
    pub has_password: bool,
    /// Whether their keys, sessions, agents and links are refused.
    pub disabled: bool,
    /// Since when.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// When they were deleted.
    #[serde_as(as = "Option<Rfc3339>")]
    pub deleted: Option<Timestamp>,
}

/// Make an account. Keys that were made for this name before are theirs.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateUser {
    /// As in `user:NAME`.
    pub name: String,
    /// Their address.
    pub email: Option<String>,
    /// What the provider of OpenID Connect calls them, if it verifies no addresses.
    pub subject: Option<String>,
    /// `read-write` unless given.
    pub rights: Option<Rights>,
}

/// The accounts, also deleted ones.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListUsers {}

/// Change an account, from the next request on.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdateUser {
    /// Whose.
    pub name: String,
    /// Their address; empty for none.
    pub email: Option<String>,
    /// What the provider of OpenID Connect calls them; empty to go by the address again.
    pub subject: Option<String>,
    /// The most that they may do.
    pub rights: Option<Rights>,
    /// Whether they are kept out. False also brings back a deleted account.
    pub disabled: Option<bool>,
}

/// Delete an account, and revoke its keys. Their files stay, and nobody else gets the name.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DeleteUser {
    /// Whose.
    pub name: String,
}

/// Set a password, and end the sessions of its user.
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetPassword {
    /// Whose.
    pub name: String,
    /// At least 8 characters.
    pub password: String,
    /// The one until now; an administrator needs none.
    pub current: Option<String>,
}

/// Sign in by a password, without a key; answers a key that lasts 12 hours.
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SignIn {
    /// A name or an e-mail address.
    pub user: String,
    /// Theirs.
    pub password: String,
}

/// What an agent is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum AgentState {
    /// No heartbeat for 90 seconds, or none since the node started.
    #[default]
    Offline,
    /// It waits for work.
    Idle,
    /// It works.
    Busy,
    /// Its keys are refused.
    Suspended,
}

impl AgentState {
    /// The name as people and doors write it.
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
    /// As in `agent:NAME`.
    pub name: String,
    /// The name of the user.
    pub owner: String,
    /// What people call it.
    pub title: String,
    /// What it is for.
    pub description: String,
    /// What it says that it can do; they grant nothing.
    pub capabilities: Vec<String>,
    /// What it is doing.
    pub state: AgentState,
    /// Since when.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// Its last heartbeat.
    #[serde_as(as = "Option<Rfc3339>")]
    pub seen: Option<Timestamp>,
}

/// Register an agent as your own, or describe one of yours anew.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RegisterAgent {
    /// As in `agent:NAME`.
    pub name: String,
    /// Whose it is; only administrators name somebody else.
    pub owner: Option<String>,
    /// What people call it.
    pub title: Option<String>,
    /// What it is for.
    pub description: Option<String>,
    /// What it can do.
    #[serde(default)]
    pub capabilities: Vec<String>,
}

/// Your agents; for administrators, all.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListAgents {}

/// Refuse the keys of an agent from the next request on, or no longer.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SuspendAgent {
    /// Which.
    pub name: String,
    /// Let it work again instead.
    #[serde(default)]
    pub lift: bool,
}

/// Forget an agent, and revoke its keys.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveAgent {
    /// Which.
    pub name: String,
}

/// Say that the agent whose key this is lives. Send one every 30 seconds.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Heartbeat {
    /// Whether it works.
    #[serde(default)]
    pub busy: bool,
}
