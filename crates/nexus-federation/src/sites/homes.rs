//! The home site of an eventual zone, which keeps its locks and work queues for all sites.
//!
//! The home is the most senior current site. Entries in the list of sites are only added or marked
//! as removed, so the sites agree on it without an election, and it never changes back.

mod copies;
mod forwarding;
mod operations;
mod serving;

use std::time::Duration;

use bytes::Bytes;
use nexus_api::ZoneStatus;
use nexus_kernel::{Error, Kind, Outcome, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, RETRY_AFTER_MS};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::timeout;

use super::group::Group;
use super::line::is_down;
use super::messages::{HOME, HomeCall, Payload, unreadable};
use super::roster::Roster;
use crate::site::Site;
use crate::sites::mechanisms::SiteId;
use crate::transport::calls::{Call, encode, not_applied};

pub use operations::is_lock_or_task;

/// How long a home that was last found unreachable has to prove otherwise.
const PROBE_WITHIN: Duration = Duration::from_secs(2);
/// The fact that marks `Unavailable` as the home's own response, and not a failure to reach it.
const FROM_HOME: &str = "from_home";

/// Where the locks and queues of a zone are kept.
#[derive(Serialize, Deserialize)]
enum Home {
    /// The term is higher than that of every earlier home.
    Here {
        term: u32,
    },
    At {
        id: SiteId,
        name: String,
    },
}

impl Group {
    /// Returns all sites that have ever joined, in the order in which they become the home. Those
    /// with an address come first, so messages to a home never wait in a tunnel.
    fn succession(&self) -> Vec<SiteId> {
        let mut all: Vec<_> = self.members.iter().collect();
        all.sort_by_key(|(id, it)| (it.address.is_none(), !it.is_first, it.joined_after, **id));
        all.into_iter().map(|(id, _)| *id).collect()
    }

    fn home(&self) -> Option<SiteId> {
        self.succession().into_iter().find(|id| self.has(*id))
    }

    fn is_home(&self) -> bool {
        self.home() == Some(self.own)
    }

    /// Returns how many sites come before this one in the succession.
    fn rank(&self) -> u32 {
        let all = self.succession().into_iter();
        all.take_while(|id| *id != self.own).count() as u32
    }
}

impl Roster {
    fn find_home(&self) -> Result<Home> {
        let Ok(group) = self.group() else {
            return Ok(Home::Here { term: 0 });
        };
        match group.home().filter(|_| group.has(group.own)) {
            None => Err(self.was_removed()),
            Some(_) if group.joining.is_some() => Err(self.is_busy()),
            Some(id) if id == group.own => Ok(Home::Here { term: group.rank() }),
            Some(id) => Ok(Home::At {
                id,
                name: group.name(id),
            }),
        }
    }

    fn home_is_unreachable(&self, name: &str) -> String {
        format!(
            "locks and work queues are refused while the zone's home site {name} is unreachable; \
             wait for it or, if it is lost for good, run `nexus zones remove-site {} {name}`",
            self.zone
        )
    }

    #[compile_once]
    async fn send_to_home(&self, to: SiteId, body: Bytes) -> Result<Bytes> {
        let group = self.group()?;
        let sending = async {
            if self.problem_of(&group, to).is_some() {
                let probe = timeout(PROBE_WITHIN, self.gossip(to)).await;
                probe
                    .unwrap_or_else(|_| Err(is_down()))
                    .map_err(not_applied)?;
            }
            self.send(to, HOME, body).await
        };
        let sent: Result<Bytes> = sending.await;
        sent.map_err(|error| match error.kind() {
            Kind::Unavailable if error.fact(FROM_HOME).is_none() => {
                let refusal = Error::unavailable(self.home_is_unreachable(&group.name(to)))
                    .with("reason", error.message());
                match error.outcome() {
                    Outcome::NotApplied => refusal,
                    Outcome::Unknown => refusal.outcome_unknown(),
                }
            }
            Kind::InvalidArgument if error.message() == unreadable().message() => {
                Error::unsupported(
                    "the home site of this eventual zone runs a version of Nexus that cannot keep \
                     its locks and work queues; upgrade that site",
                )
                .with("site", group.name(to))
            }
            _ => error,
        })
    }

    /// Serves a message on the channel [`HOME`].
    #[compile_once]
    pub(super) async fn answer_as_home(&self, body: Bytes) -> Result<Bytes> {
        let served: Result<Payload> = match self.group()?.is_home() {
            true => self.ask_zone(HomeCall::Serve(Payload(body))).await,
            false => Err(Error::unavailable(
                "the sites do not agree on the zone's home yet, because one was just removed; \
                 try again",
            )
            .with(RETRY_AFTER_MS, 1_000)),
        };
        served.map(|it| it.0).map_err(|error| match error.kind() {
            Kind::Unavailable => error.with(FROM_HOME, true),
            _ => error,
        })
    }

    /// Call this when the zone becomes eventual. Every copy then has the locks and tasks of the
    /// strong zone, but only those of the home continue.
    #[compile_once]
    pub(super) async fn leave_locks_to_home(&self) -> Result<()> {
        let group = self.group()?;
        match group.is_home() {
            true => Ok(()),
            false => self.ask_zone(HomeCall::StandDown(group.rank())).await,
        }
    }

    /// Call this before the coordinator's copy replaces those of the other sites.
    #[compile_once]
    pub(super) async fn leave_locks_to_coordinator(&self, coordinator: SiteId) -> Result<()> {
        let group = self.group()?;
        if coordinator == group.own {
            return self.ask_zone(HomeCall::RaiseTerm(group.rank())).await;
        }
        self.check_home_is_idle("change the mode at that site")
            .await
    }

    /// Fails if this site is the home, and the zone would lose a lock or a task without its copy.
    #[compile_once]
    pub(super) async fn check_home_is_idle(&self, alternative: &str) -> Result<()> {
        let group = self.group()?;
        if !group.is_home() || !self.ask_zone::<bool>(HomeCall::IsInUse).await? {
            return Ok(());
        }
        Err(Error::conflict(format!(
            "the home site {} has held locks or unfinished tasks, which the zone would lose; end \
             them first (see `nexus --zone {1} locks list` and `nexus --zone {1} tasks queues`), \
             or {alternative}",
            group.name(group.own),
            self.zone
        )))
    }

    /// Adds the home to the status of an eventual zone.
    pub(super) fn describe_home(&self, group: &Group, status: &mut ZoneStatus) {
        let Some(home) = group.home().filter(|_| group.has(group.own)) else {
            return;
        };
        let name = group.name(home);
        status.notes.push(format!(
            "The home site {name} keeps the locks and work queues of all sites."
        ));
        let earlier = group.succession().into_iter().take_while(|id| *id != home);
        if let Some(former) = earlier.last() {
            status.notes.push(format!(
                "Any tasks that were unfinished at the removed site {} are listed as failed; see \
                 `nexus --zone {} tasks queues`, and retry those that were not done.",
                group.name(former),
                self.zone
            ));
        }
        if home != group.own && self.problem_of(group, home).is_some() {
            status.problems.push(self.home_is_unreachable(&name));
        }
    }

    async fn ask_zone<T: DeserializeOwned>(&self, call: HomeCall) -> Result<T> {
        self.root.call(&self.zone, Call::Home(call)).await
    }
}

impl Site {
    #[compile_once]
    pub(crate) async fn execute_home_call(&self, call: HomeCall) -> Result<Value> {
        self.allow_moves();
        let files = self.state.files(&Context::system());
        match call {
            HomeCall::Find(zone) => self.roster(&zone).find_home().map(encode),
            HomeCall::Send { zone, to, body } => {
                let reply = self.roster(&zone).send_to_home(to, body.0).await?;
                Ok(encode(Payload(reply)))
            }
            HomeCall::Serve(body) => Ok(encode(Payload(self.serve_as_home(body.0).await?))),
            HomeCall::CopyTasks(home) => self.copy_tasks_of(home).await.map(encode),
            HomeCall::AwaitCopies {
                zone,
                sites,
                wait_ms,
            } => {
                let roster = self.roster(&zone);
                roster.have_tasks_copied(sites, wait_ms).await.map(encode)
            }
            HomeCall::IsInUse => Ok(encode(
                files.has_leases().await? || files.has_unfinished_tasks().await?,
            )),
            HomeCall::RaiseTerm(term) => files.raise_lock_term(term).await.map(encode),
            HomeCall::StandDown(rank) => {
                files.retire_locks(rank).await?;
                files.retire_queues().await.map(encode)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_that_joins_later_does_not_take_the_home() {
        let sample = include_str!("../../../../tests/samples/sites-row.json");
        let mut group: Group = serde_json::from_str(sample).unwrap();
        let template = group.members[&1].clone();
        group.members.clear();
        for (id, joined_after, has_address) in [(9, 0, true), (8, 1, false), (7, 2, true)] {
            let mut member = template.clone();
            (member.is_first, member.joined_after) = (joined_after == 0, joined_after);
            member.address.take_if(|_| !has_address);
            group.members.insert(id, member);
        }
        assert_eq!(group.home(), Some(9));
        group.mark_removed(9);
        let mut late = group.members[&7].clone();
        late.joined_after = 3;
        group.members.insert(1, late);
        assert_eq!(group.succession(), [9, 7, 1, 8]);
        assert_eq!(group.home(), Some(7));
    }
}
