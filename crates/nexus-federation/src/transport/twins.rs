//! Applies the [rules of incarnations](crate::incarnations) to the messages of sites and peers.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use nexus_api::path::shown;
use nexus_api::{ChooseNode, ChosenNode, Component, HealthProblem, ROOT_ZONE};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Expect, detached_copy};
use tokio::time::{Instant, sleep};

use crate::incarnations::{Incarnation, Known, SETTING, State, Verdict};
use crate::site::Site;
use crate::sites::mechanisms::SiteId;
use crate::state::Federation;
use crate::transport::sent::{from_base64, to_base64};

/// This is no shorter than the lease of an async zone's leader.
pub(crate) const HEARTBEAT_EVERY: Duration = Duration::from_secs(3);
/// An incarnation that has been silent for this long may be replaced.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// How long a newcomer's message is held, and how often it is judged meanwhile.
const HOLD_FOR: Duration = Duration::from_secs(15);
const JUDGE_EVERY: Duration = Duration::from_millis(100);
/// A refused node is reported until it has been silent for this long.
const REPORT_FOR: Duration = Duration::from_secs(60);
const STATED_BYTES_MAX: usize = 1 << 10;
/// The fact with which the response to a heartbeat names a rival.
const RIVAL: &str = "rival";

/// A holder of credentials for this zone.
pub(crate) enum Identity {
    Site { zone: String, id: SiteId },
    Peer(String),
}

type Change<'a> = &'a (dyn Fn(&mut Known) + Sync);
type SendHeartbeat<'a> = &'a (dyn Fn(String) -> BoxFuture<'a, Result<()>> + Sync);

impl Federation {
    /// Says where the zone is open, and whether in a detached copy of a node. No two running nodes may
    /// have the same `place`.
    #[must_use]
    pub fn running_in(mut self, place: String, is_copy: bool) -> Self {
        (self.place, self.is_copy) = (place, is_copy);
        self
    }

    pub(crate) fn check_not_copy(&self) -> Result<()> {
        match self.is_copy {
            true => Err(detached_copy("sites and peers")),
            false => Ok(()),
        }
    }

    /// A node with the setting `read_only` may run beside its original, so it must not act in its name.
    pub(crate) fn check_not_read_only_node(&self, has_shared_stores: bool) -> Result<()> {
        match self.is_read_only && !has_shared_stores {
            true => Err(Error::unsupported(
                "this node is read-only, so it contacts no sites and ends no shares; use another node, \
                 or start this one without `read_only`",
            )),
            false => Ok(()),
        }
    }

    /// Returns the incarnation in the form that messages carry. `is_failover` says whether the zone's
    /// stores admit only one leader.
    pub(crate) async fn stated_incarnation(&self, is_failover: bool) -> Result<String> {
        let own = self.incarnation(is_failover).await?;
        Ok(own.as_ref().map(to_base64).unwrap_or_default())
    }

    /// Returns the zone's incarnation, which begins at its first use. A follower uses its leader's.
    /// A read-only node has none, so that it never displaces its original.
    #[compile_once]
    pub(super) async fn incarnation(&self, is_failover: bool) -> Result<Option<Incarnation>> {
        self.check_not_copy()?;
        let mut own = self.incarnation.lock().await;
        if own.is_some() {
            return Ok(own.clone());
        }
        let settings = self.zone.settings();
        let stored = settings.get(SETTING).await?;
        let stored =
            stored.and_then(|it| serde_json::from_slice::<(String, Incarnation)>(&it.value).ok());
        let (place, mut latest) = stored.unzip();
        if self.is_read_only {
            return Ok(latest.filter(|_| is_failover));
        }
        if place.as_ref() != Some(&self.place) {
            let new = Incarnation::after(latest.as_ref(), self.random_number(), is_failover);
            let row = serde_json::to_vec(&(&self.place, &new)).expect("it is plain data");
            match settings.put(SETTING, Some(row.into()), Expect::Any).await {
                Ok(_) => {}
                Err(error) if is_failover => return Err(error.to_not_applied()),
                // A full or read-only disk must not cut the node off.
                Err(error) => {
                    tracing::warn!(%error, "cannot store the id of this node, so sites and peers may delay its first requests after a restart");
                }
            }
            latest = Some(new);
        }
        own.clone_from(&latest);
        Ok(latest)
    }

    fn identities(&self) -> Vec<(Identity, String)> {
        let mut all = Vec::new();
        for name in self.peer_keys.all().keys() {
            all.push((Identity::Peer(name.clone()), format!("the peer {name}")));
        }
        let Some(groups) = &self.sites.groups else {
            return all;
        };
        for (zone, group) in groups.all().iter() {
            for id in group.others() {
                let name = format!("the site {} of the zone {zone}", group.name(id));
                all.push((
                    Identity::Site {
                        zone: zone.clone(),
                        id,
                    },
                    name,
                ));
            }
        }
        all
    }

    fn known(&self, identity: &Identity) -> Known {
        let find = || match identity {
            Identity::Peer(name) => Some(self.peer_keys.get(name)?.incarnations.clone()),
            Identity::Site { zone, id } => self
                .sites
                .groups
                .as_ref()?
                .get(zone)?
                .incarnations
                .get(id)
                .cloned(),
        };
        find().unwrap_or_default()
    }

    async fn change_known(
        &self,
        who: &Context,
        identity: &Identity,
        change: Change<'_>,
    ) -> Result<()> {
        match identity {
            Identity::Peer(name) => {
                let changed = || {
                    let mut key = Arc::unwrap_or_clone(self.peer_keys.find(name)?);
                    change(&mut key.incarnations);
                    Ok(key)
                };
                self.peer_keys.put(who, name, changed).await.map(drop)
            }
            Identity::Site { zone, id } => {
                let groups = self
                    .sites
                    .groups
                    .as_ref()
                    .expect("only the root zone knows sites");
                let changed = || {
                    let mut group = Arc::unwrap_or_clone(groups.find(zone)?);
                    let others = group.others();
                    group.incarnations.retain(|id, _| others.contains(id));
                    change(group.incarnations.entry(*id).or_default());
                    Ok(group)
                };
                groups.put(who, zone, changed).await.map(drop)
            }
        }
    }

    /// Fails if an authenticated message comes from the newer of two nodes with one identity. A
    /// newcomer's message is held until that is known.
    #[compile_once]
    pub(crate) async fn check_incarnation(&self, identity: Identity, stated: &str) -> Result<()> {
        self.check_not_copy()?;
        // An earlier release or a read-only node states none.
        if stated.is_empty() {
            return Ok(());
        }
        let sender = Some(stated).filter(|it| it.len() <= STATED_BYTES_MAX);
        let sender: Incarnation = sender.and_then(from_base64).ok_or_else(|| {
            Error::invalid("the id of the sending node cannot be read; run the same version of Nexus on both nodes")
        })?;
        let judge = |known: &Known| {
            let is_silent = known.presence.lock().heard.elapsed() >= SILENCE_MAX;
            known.judge(&sender, is_silent)
        };
        let record = |known: &mut Known| {
            if let Verdict::Record(next) = judge(known) {
                *known = next;
            }
        };
        let (begun, mut known) = (Instant::now(), self.known(&identity));
        let rival = loop {
            match judge(&known) {
                Verdict::Accept => {
                    let mut presence = known.presence.lock();
                    presence.heard = Instant::now();
                    break presence.waiting.filter(|id| known.state_of(*id).is_none());
                }
                Verdict::AcceptOlder => break known.current,
                Verdict::Refuse => return Err(self.refuse(&known, sender.id)),
                _ if begun.elapsed() > HOLD_FOR => return Err(undecided()),
                Verdict::Wait => {
                    known.presence.lock().waiting = Some(sender.id);
                    sleep(JUDGE_EVERY).await;
                }
                Verdict::Record(next) if self.is_read_only => {
                    known = next;
                    continue;
                }
                Verdict::Record(_) => {
                    let recorded = self
                        .change_known(&Context::system(), &identity, &record)
                        .await;
                    recorded.map_err(|error| error.to_not_applied())?;
                }
            }
            known = self.known(&identity);
        };
        match rival.filter(|_| sender.is_heartbeat) {
            Some(rival) => Err(Error::conflict(
                "another node has this identity too; confirm that this one is running",
            )
            .with(RIVAL, rival)),
            None => Ok(()),
        }
    }

    fn refuse(&self, known: &Known, id: u64) -> Error {
        if known.state_of(id) == Some(State::Refused) {
            known.presence.lock().refused = Some((id, Instant::now()));
        }
        let zone = match &*self.name {
            ROOT_ZONE => String::new(),
            name => format!(" --zone {name}"),
        };
        Error::conflict(format!(
            "two nodes have one identity, as after a restore or a copied disk, so the node {id:016x} is \
             refused; stop it, or if it is the real one, run `nexus{zone} zones choose {id:016x}` at the \
             site or peer that refuses it"
        ))
    }

    /// Reports the sites and peers between whose nodes an administrator has yet to choose.
    #[must_use]
    pub fn twin_problems(&self) -> Vec<HealthProblem> {
        let all = self.identities().into_iter();
        all.filter_map(|(identity, name)| self.twin_problem(&identity, &name))
            .collect()
    }

    pub(crate) fn twin_problem(&self, identity: &Identity, name: &str) -> Option<HealthProblem> {
        let known = self.known(identity);
        let (older, (newer, heard)) = (known.current?, known.presence.lock().refused?);
        let problem = format!(
            "Two nodes act as {name}, as after a restore or a copied disk. The older one, {older:016x}, is \
             accepted, and the newer one, {newer:016x}, is refused unless you choose it instead."
        );
        let fix = format!("nexus zones choose {older:016x}");
        (heard.elapsed() < REPORT_FOR).then(|| HealthProblem::new(Component::Sites, problem, fix))
    }
}

fn undecided() -> Error {
    Error::unavailable(
        "another node with the same identity may still be running, as after a restore or a copied disk; \
         stop one of them, and try again",
    )
}

impl Site {
    pub(crate) async fn stated_incarnation(&self) -> Result<String> {
        self.state
            .stated_incarnation(self.node.has_shared_stores())
            .await
    }

    /// Shows a site or peer that this incarnation is running, and proves it if there is a rival.
    pub(crate) async fn send_heartbeat(&self, send: SendHeartbeat<'_>) -> Result<()> {
        let is_shared = self.node.has_shared_stores();
        let own = self.state.incarnation(is_shared).await?;
        let Some(mut own) = own.filter(|_| !self.state.is_read_only) else {
            return Ok(());
        };
        own.is_heartbeat = true;
        let Err(error) = send(to_base64(&own)).await else {
            return Ok(());
        };
        let rival = error.fact(RIVAL).and_then(|it| it.parse().ok());
        own.outlived = Some(rival.ok_or(error)?);
        if is_shared {
            // A leader that was suspended still believes in its lease.
            sleep(HEARTBEAT_EVERY).await;
            self.node.confirm_leadership().await?;
        }
        send(to_base64(&own)).await
    }

    /// Accepts one of the nodes that act as the same site or peer, and refuses the others.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the zone, and `NotFound` for an unknown node.
    #[compile_once]
    pub async fn choose_node(&self, who: &Context, request: ChooseNode) -> Result<ChosenNode> {
        self.check_administrator(who).await.map_err(|_| {
            Error::denied("only an administrator can choose between nodes, and agents never can; ask an administrator")
        })?;
        let unknown = || {
            Error::not_found("no site or peer of this zone has such a node; see `nexus doctor`")
                .with("node", shown(&request.node))
        };
        let id = u64::from_str_radix(&request.node, 16).map_err(|_| unknown())?;
        let mut acts_as = Vec::new();
        for (identity, name) in self.state.identities() {
            if self.state.known(&identity).state_of(id).is_some() {
                self.state
                    .change_known(who, &identity, &|known| known.choose(id))
                    .await?;
                acts_as.push(name);
            }
        }
        match acts_as.is_empty() {
            true => Err(unknown()),
            false => Ok(ChosenNode { acts_as }),
        }
    }
}
