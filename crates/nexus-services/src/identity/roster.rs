//! The stored records of users and agents, and the limits that they place on the rights of keys.
//!
//! A key whose holder is neither a registered user nor a registered agent has no such limit.

use std::sync::Arc;

use nexus_kernel::{Result, Timestamp};
use nexus_service_api::{KeyInfo, PrincipalKind, Revocation, Rights, Service, Settings};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::delegation::chain;
use super::store::{Stored, Table};
use crate::profile::Profile;
use crate::register::{Register, Registered};

pub(super) struct Roster {
    pub users: Register<Account>,
    pub agents: Register<AgentRecord>,
    /// Held during each request of an external directory.
    pub provisioning: Arc<tokio::sync::Mutex<()>>,
}

/// A user account. Times are in nanoseconds.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Account {
    pub email: Option<String>,
    /// The user's subject at the identity provider, and that provider's issuer once it has
    /// authenticated the user.
    pub subject: Option<String>,
    pub issuer: Option<String>,
    pub rights: Rights,
    /// The password hash, in PHC string format.
    pub password: Option<String>,
    pub disabled: bool,
    pub created: i64,
    pub deleted: Option<i64>,
    /// How often the account has been deleted, or deactivated by the directory. Links created
    /// before that stay invalid.
    pub deletions: u32,
    /// Whether the credentials were ended, and the account has not been enabled since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_left: bool,
    /// When `has_left` became true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_at: Option<i64>,
    /// Present if an external directory manages the account, or once did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<Box<Profile>>,
    /// Cancels the user's in-flight requests that were authenticated without a key.
    #[serde(skip)]
    pub revocation: Revocation,
}

impl Registered for Account {
    const SERVICE: Service = Service {
        name: "users",
        secret: true,
    };
    const NOUN: &'static str = "user";
}

impl Account {
    /// Returns the profile, if an external directory manages the account.
    pub(super) fn profile(&self) -> Option<&Profile> {
        self.profile.as_deref().filter(|it| it.is_listed())
    }

    /// Removes the password. Storing the account then also ends its keys and links.
    pub(super) fn end_credentials(&mut self) {
        (self.password, self.has_left) = (None, true);
        self.deletions = self.deletions.saturating_add(1);
    }

    /// Returns the account after its deletion. A directory may give its address and subject to a new one.
    pub(super) fn deleted_at(mut self, now: Timestamp) -> Self {
        self.end_credentials();
        self.deleted.get_or_insert(now.0);
        if let Some(profile) = self.profile.as_mut().filter(|it| it.is_listed()) {
            profile.unlist();
            (self.email, self.subject, self.issuer) = (None, None, None);
        }
        self
    }

    /// Returns the user's maximum rights, or `None` if the account is disabled or deleted.
    pub(super) fn ceiling(&self) -> Option<Rights> {
        (!self.disabled && self.deleted.is_none()).then_some(self.rights)
    }
}

/// A registered agent.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct AgentRecord {
    pub owner: String,
    pub title: String,
    pub description: String,
    pub capabilities: Vec<String>,
    /// The rights of the caller that suspended the agent. While it is suspended, callers with lower
    /// rights cannot change it.
    pub suspended_by: Option<Rights>,
    pub created: i64,
    /// The time of the last heartbeat, and whether the agent was busy. Held only in memory, because
    /// it does not justify a commit.
    #[serde(skip)]
    pub last_heartbeat: Arc<Mutex<Option<(Timestamp, bool)>>>,
}

impl Registered for AgentRecord {
    const SERVICE: Service = Service {
        name: "agents",
        secret: false,
    };
    const NOUN: &'static str = "agent";
}

impl Roster {
    pub(super) async fn open(settings: &dyn Settings) -> Result<Self> {
        Ok(Self {
            users: Register::open(settings).await?,
            agents: Register::open(settings).await?,
            provisioning: Arc::default(),
        })
    }

    /// Returns the lowest maximum rights among the users and agents in a key's chain, or `None` if
    /// any of them is disabled, deleted or suspended.
    pub(super) fn ceiling(&self, table: &Table, key: &Stored) -> Option<Rights> {
        let of_link = |link: &Stored| match link.record.info.kind {
            PrincipalKind::Agent => {
                self.ceiling_of_agent(self.agent_of(table, link).map(|(_, agent)| agent))
            }
            _ => self.ceiling_of_user(&link.record.info.id),
        };
        chain(table, key).map(of_link).min()?
    }

    pub(super) fn ceiling_of_user(&self, name: &str) -> Option<Rights> {
        self.users
            .get(name)
            .map_or(Some(Rights::Admin), |user| user.ceiling())
    }

    pub(super) fn ceiling_of_agent(&self, agent: Option<Arc<AgentRecord>>) -> Option<Rights> {
        agent.map_or(Some(Rights::Admin), |agent| {
            self.ceiling_of_user(&agent.owner)
                .filter(|_| agent.suspended_by.is_none())
        })
    }

    /// Returns whether a key is that of a user or of one of their agents, or was delegated from one.
    pub(super) fn acts_for(&self, table: &Table, key: &Stored, user: &str) -> bool {
        chain(table, key).any(|link| {
            is_of_user(&link.record.info, user)
                || self
                    .agent_of(table, link)
                    .is_some_and(|(_, agent)| agent.owner == user)
        })
    }

    /// Returns the registered agent that holds a key. Anyone can delegate to any name, so a
    /// delegated key counts only if it comes from the agent's owner.
    pub(super) fn agent_of<'k>(
        &self,
        table: &'k Table,
        key: &'k Stored,
    ) -> Option<(&'k str, Arc<AgentRecord>)> {
        let info = Some(&key.record.info).filter(|info| info.kind == PrincipalKind::Agent)?;
        if info.delegated_by.is_none() {
            return Some((&info.id, self.agents.get(&info.id)?));
        }
        let (agent, first) = (self.agents.get(&info.name)?, chain(table, key).last()?);
        is_of_user(&first.record.info, &agent.owner).then_some((&info.name, agent))
    }
}

pub(super) fn is_of_user(key: &KeyInfo, name: &str) -> bool {
    key.kind == PrincipalKind::User && key.id == name
}
