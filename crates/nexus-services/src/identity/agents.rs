//! The registry of agents, each of which belongs to a user.

use std::sync::Arc;

use nexus_api::path::shown;
use nexus_api::{Agent, AgentState, RegisterAgent, SuspendAgent};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::{Context, KeyInfo, Principal, PrincipalKind, Rights};

use super::roster::{AgentRecord, is_of_user};
use super::{People, rules, users};
use crate::register::Register;
use crate::task::run_to_completion;

/// An agent counts as offline after this long without a heartbeat.
const OFFLINE_AFTER_NANOS: i64 = 90 * 1_000_000_000;
/// A limit for each user, so that no user can exhaust the zone's limit.
const AGENTS_OF_A_USER_MAX: usize = 1_000;

/// The methods that change an agent return `NotFound` for another user's agent, unless the caller
/// is an administrator. They return `PermissionDenied` to agents, and to keys that are read-only or
/// limited to a prefix.
#[compile_once]
impl People {
    /// Registers an agent. Returns `AlreadyExists` if the name is taken.
    pub async fn register_agent(&self, who: &Context, ask: RegisterAgent) -> Result<Agent> {
        let name = bare(&ask.name).to_owned();
        rules::check_id(&name)?;
        self.change_agent(who, &name, move |people, who, name| {
            let before = people.roster.agents.get(name);
            // Otherwise a user could register the name and then suspend an agent whose key an
            // administrator issued.
            let is_taken = match &before {
                Some(agent) => !is_theirs(who, agent),
                None => who.rights < Rights::Admin && people.has_key(|key| is_of_agent(key, name)),
            };
            if is_taken {
                return Err(Error::already_exists(
                    "another user already has an agent with this name; choose another name",
                )
                .with("agent", shown(name)));
            }
            let mut agent = before
                .map(Arc::unwrap_or_clone)
                .unwrap_or_else(|| AgentRecord {
                    owner: who.id.clone(),
                    created: people.now().0,
                    ..AgentRecord::default()
                });
            if let Some(owner) = ask
                .owner
                .as_deref()
                .map(users::bare)
                .filter(|owner| *owner != agent.owner)
            {
                people.check_owner(who, owner)?;
                owner.clone_into(&mut agent.owner);
            }
            let all = people.roster.agents.all();
            let others = all
                .iter()
                .filter(|(other, theirs)| *other != name && theirs.owner == agent.owner);
            if others.count() >= AGENTS_OF_A_USER_MAX {
                return Err(Error::limit("this user has too many agents; remove some")
                    .with("most", AGENTS_OF_A_USER_MAX));
            }
            Ok(Some(AgentRecord {
                title: ask.title.unwrap_or_default(),
                description: ask.description.unwrap_or_default(),
                capabilities: ask.capabilities,
                ..agent
            }))
        })
        .await
    }

    /// Suspends or resumes an agent.
    pub async fn suspend_agent(&self, who: &Context, ask: SuspendAgent) -> Result<Agent> {
        let suspended_by = (!ask.lift).then_some(who.principal.rights);
        self.change_agent(who, bare(&ask.name), move |people, who, name| {
            let agent = Arc::unwrap_or_clone(people.their_agent(who, name)?);
            Ok(Some(AgentRecord {
                suspended_by,
                ..agent
            }))
        })
        .await
    }

    /// Removes an agent and revokes its keys.
    pub async fn remove_agent(&self, who: &Context, name: &str) -> Result<Agent> {
        self.change_agent(who, bare(name), |people, who, name| {
            people.their_agent(who, name).map(|_| None)
        })
        .await
    }

    /// Returns the caller's agents, or all agents if the caller is an administrator.
    #[must_use]
    pub fn agents(&self, who: &Principal) -> Vec<Agent> {
        let all = self.roster.agents.all();
        let theirs = all.iter().filter(|(_, agent)| is_theirs(who, agent));
        theirs
            .map(|(name, agent)| self.describe(name, agent))
            .collect()
    }

    /// Returns the named agent, if the caller owns it or is an administrator.
    #[must_use]
    pub fn agent(&self, who: &Principal, name: &str) -> Option<Agent> {
        Some(self.describe(name, &*self.their_agent(who, name).ok()?))
    }

    /// Returns the user that a caller acts for: the caller itself, the user that delegated to it,
    /// or the owner of the registered agent.
    #[must_use]
    pub fn user_behind(&self, who: &Principal) -> Option<String> {
        let table = self.keys.store.table.load();
        let first = super::delegation::chain(&table, table.get(who.key_id.as_ref()?)?).last()?;
        match self.roster.agent_of(&table, first) {
            Some((_, agent)) => Some(agent.owner.clone()),
            None => Some(first.record.info.id.clone())
                .filter(|id| super::roster::is_of_user(&first.record.info, id)),
        }
    }

    /// Records a heartbeat from the caller. Returns `NotFound` if the caller is not a registered
    /// agent.
    pub fn heartbeat(&self, who: &Principal, busy: bool) -> Result<Agent> {
        let table = self.keys.store.table.load();
        let key = who.key_id.as_ref().and_then(|id| table.get(id));
        let (name, agent) = key
            .and_then(|key| self.roster.agent_of(&table, key))
            .ok_or_else(|| {
                Error::not_found(
                    "this key does not belong to a registered agent; the agent's user can \
                 register it with `nexus agents register`",
                )
            })?;
        *agent.last_heartbeat.lock() = Some((self.now(), busy));
        Ok(self.describe(name, &agent))
    }

    async fn change_agent(
        &self,
        who: &Context,
        name: &str,
        change: impl FnOnce(&Self, &Principal, &str) -> Result<Option<AgentRecord>> + Send + 'static,
    ) -> Result<Agent> {
        let caller = &who.principal;
        if caller.kind != PrincipalKind::User
            || caller.rights < Rights::ReadWrite
            || caller.prefix.is_some()
        {
            self.keys.permit(who).await.map_err(|_| {
                Error::denied(
                    "only users can manage agents; sign in, or use a user's read-write key \
                     without a prefix",
                )
            })?;
        }
        let (people, who, name) = (self.clone(), who.clone(), name.to_owned());
        run_to_completion(async move {
            let (store, roster) = (&people.keys.store, &people.roster);
            let changing = store.changing(&who).await?;
            let after = change(&people, &who.principal, &name)?;
            store.check_other_admin(|key| is_of_agent(key, &name))?;
            if let Some(before) = roster.agents.get(&name) {
                if before.suspended_by > Some(who.principal.rights) {
                    return Err(Error::denied(
                        "an administrator has suspended this agent; ask an administrator \
                         to resume it",
                    ));
                }
                // Keys that the old owner delegated would no longer count as the agent's keys under
                // a new owner, so revoke them.
                let ends = |key: &KeyInfo| {
                    after.as_ref().is_none_or(|after| {
                        after.owner != before.owner && key.delegated_by.is_some()
                    })
                };
                let ended = store.revoke_all(&changing, 0, |table, key| {
                    ends(&key.record.info)
                        && roster
                            .agent_of(table, key)
                            .is_some_and(|(bearer, _)| bearer == name)
                });
                ended.await?;
            }
            let agent = if let Some(after) = after {
                store
                    .change_limits(&changing, roster.agents.put(&who, &name, || Ok(after)))
                    .await?
            } else {
                let before = roster.agents.find(&name)?;
                roster.agents.remove(&who, &name).await?;
                before
            };
            Ok(people.describe(&name, &agent))
        })
        .await
    }

    fn their_agent(&self, who: &Principal, name: &str) -> Result<Arc<AgentRecord>> {
        let agent = self
            .roster
            .agents
            .get(name)
            .filter(|agent| is_theirs(who, agent));
        agent.ok_or_else(|| Register::<AgentRecord>::missing(name))
    }

    fn check_owner(&self, who: &Principal, owner: &str) -> Result<()> {
        if who.rights < Rights::Admin {
            return Err(Error::denied(
                "only administrators can assign an agent to another user; omit the owner",
            ));
        }
        match self.has_key(|key| is_of_user(key, owner)) {
            true => Ok(()),
            false => self.roster.users.find(owner).map(drop),
        }
    }

    fn has_key(&self, is_it: impl Fn(&KeyInfo) -> bool) -> bool {
        self.keys
            .store
            .table
            .load()
            .values()
            .any(|key| is_it(&key.record.info))
    }

    fn describe(&self, name: &str, agent: &AgentRecord) -> Agent {
        let last_heartbeat = *agent.last_heartbeat.lock();
        let state = match last_heartbeat
            .filter(|(seen, _)| self.now() < seen.plus_nanos(OFFLINE_AFTER_NANOS))
        {
            _ if agent.suspended_by.is_some() => AgentState::Suspended,
            Some((_, true)) => AgentState::Busy,
            Some((_, false)) => AgentState::Idle,
            None => AgentState::Offline,
        };
        Agent {
            name: name.to_owned(),
            owner: agent.owner.clone(),
            title: agent.title.clone(),
            description: agent.description.clone(),
            capabilities: agent.capabilities.clone(),
            state,
            created: Timestamp(agent.created),
            seen: last_heartbeat.map(|(seen, _)| seen),
        }
    }
}

fn bare(name: &str) -> &str {
    name.strip_prefix("agent:").unwrap_or(name)
}

fn is_theirs(who: &Principal, agent: &AgentRecord) -> bool {
    who.rights == Rights::Admin || who.kind == PrincipalKind::User && who.id == agent.owner
}

fn is_of_agent(key: &KeyInfo, name: &str) -> bool {
    key.kind == PrincipalKind::Agent && key.id == name
}
