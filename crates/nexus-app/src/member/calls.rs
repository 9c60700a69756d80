//! The calls between members.
//!
//! A message is a [`Call`] as one line of JSON, followed by a payload. A response is one byte that
//! says how the call ended, followed by the result or an `ErrorDetail`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::{NewKey, ROOT_ZONE, Refusal, ZoneInfo};
use nexus_client::{Client, Options, error_from_detail};
use nexus_federation::Feature;
use nexus_federation::SentPrincipal;
use nexus_federation::mechanisms::{SiteId, SiteInfo, SiteLink};
use nexus_kernel::{Error, Outcome, Result};
use nexus_macros::compile_once;
use nexus_placement::{Closed, Member, NodeId, Nodes, Order, Report, Update, shown};
use nexus_proto::Wire;
use nexus_proto::v1::{ErrorDetail, Fact};
use nexus_service_api::Principal;
use nexus_services::identity::{LoginRequest, LoginSecret, Voucher};
use nexus_services::task::run_to_completion;
use nexus_services::zones::ListedZone;
use prost::Message;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::health_call::HealthCall;
use super::{Entered, MemberZones, Patience, Route, refusals};
use crate::errors::{in_zone, moving, stopping};
use crate::site_groups::HolderCall;
use crate::zones::{Owner, info};
use crate::{ConsistencyLevel, ServedZone};

const SUCCEEDED: u8 = 0;
const FAILED: u8 = 1;
/// The node does not serve the zone now, and has done nothing.
const NOT_SERVED: u8 = 2;

#[derive(Serialize, Deserialize)]
enum Call {
    Sync(Update),
    /// An order for the zone with this id.
    Order(String, Order),
    /// Creates the stores and the first key of the zone with this name.
    Create(String),
    Drain,
    /// Succeeds on a version that has transactions across zones.
    HasTransactions,
    /// Succeeds on a version that has subzones.
    HasSubzones,
    /// Succeeds on a version that replaces holders, and has them on a database.
    HasHolders,
    /// A call for the leader of the zone with this name.
    Zone(String, ZoneCall),
    /// A call for the member that holds the site's replica of the zone with this name.
    Holder(String, HolderCall),
    Health(HealthCall),
}

#[derive(Clone, Serialize, Deserialize)]
enum ZoneCall {
    /// The payload is a message from another zone about mounts.
    Site,
    /// Like `Site`, for a step of a transaction, which confirms the leader by itself.
    Step,
    Describe,
    /// Succeeds if the leader's table says that the zone is frozen.
    CheckFrozen,
    /// Succeeds unless the leader's table says that this site was removed from the zone.
    CheckNotRemoved,
    /// Returns the holder of a key or token.
    Authenticate(String),
    S3Holder(String),
    /// Returns the holder of a stored credential, if it is still valid.
    Bearer(Voucher),
    BrowserLogin(LoginRequest),
    AdoptRefusals(Vec<Refusal>),
    /// Asks the root zone for the sites of the named zone.
    Sites(String),
    /// Asks the root zone to send the payload to a site of the named zone.
    ToSite(String, SiteId),
    Root(RootCall),
}

impl ZoneCall {
    fn level(&self) -> ConsistencyLevel {
        match self {
            Self::Step => ConsistencyLevel::of_change(),
            _ => ConsistencyLevel::now(),
        }
    }
}

/// The calls for the coordinator. All may be repeated. Except where noted, the result is the version
/// of the table.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum RootCall {
    Version,
    /// Returns whether the node may open the zone with this id.
    Opening(NodeId, String),
    Closed(NodeId, String, Closed),
    /// Makes the node the leader of the zone with this name.
    Bring(NodeId, String),
    AwaitEvacuation(NodeId),
    /// Returns whether the list has stores with this id, even staged ones.
    IsListed(String),
}

fn to_json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("it is plain data").into()
}

/// The parser's error is dropped because it may quote a secret.
fn from_json<T: DeserializeOwned>(json: &[u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|_| unreadable())
}

fn unreadable() -> Error {
    Error::corrupt(
        "a message from another member cannot be read; run the same version on all members",
    )
}

/// The outer error means that nothing was done, and that the call may succeed later or elsewhere.
type Attempt = Result<Result<Bytes>>;

#[compile_once]
impl MemberZones {
    /// Handles a message from another member, and returns the response.
    pub async fn answer(self: Arc<Self>, mut message: Bytes) -> Bytes {
        let line = message.iter().position(|byte| *byte == b'\n');
        let attempt = match from_json(&message.split_to(line.map_or(0, |end| end + 1))) {
            Ok(call) => self.handle(call, message).await,
            Err(error) => Ok(Err(error)),
        };
        let (ending, error) = match attempt {
            Ok(Ok(result)) => return [&[SUCCEEDED], &result[..]].concat().into(),
            Ok(Err(error)) => (FAILED, error),
            Err(error) => (NOT_SERVED, error),
        };
        let facts = error.context().iter().cloned();
        let detail = ErrorDetail {
            kind: error.kind().as_str().into(),
            message: error.message().into(),
            context: facts
                .map(|(name, value)| Fact {
                    name: name.into(),
                    value,
                })
                .collect(),
            outcome_unknown: error.outcome() == Outcome::Unknown,
        };
        [vec![ending], detail.encode_to_vec()].concat().into()
    }

    /// Asks the present leader of a zone for the holder of one of its keys or tokens.
    pub async fn authenticate_in(self: Arc<Self>, zone: &str, secret: &str) -> Result<Principal> {
        let call = ZoneCall::Authenticate(secret.to_owned());
        Ok(SentPrincipal::into_principal(self.ask(zone, call).await?))
    }

    /// Asks the present leader of a zone who holds an S3 credential.
    pub async fn s3_holder_in(self: Arc<Self>, zone: &str, access_key: &str) -> Result<Principal> {
        let call = ZoneCall::S3Holder(access_key.to_owned());
        Ok(SentPrincipal::into_principal(self.ask(zone, call).await?))
    }

    /// Asks the present leader of a zone to create or end a browser's login.
    pub(crate) async fn browser_login_in(
        self: Arc<Self>,
        zone: &str,
        request: LoginRequest,
    ) -> Result<LoginSecret> {
        self.ask(zone, ZoneCall::BrowserLogin(request)).await
    }

    /// Drains a member until it is restarted, and waits until others lead its zones.
    pub async fn drain(self: Arc<Self>, node: NodeId) -> Result<()> {
        self.send(node, Call::Drain, Bytes::new()).await??;
        if node == self.id
            && self
                .table
                .borrow()
                .entries()
                .all(|it| it.at.leader != node || !it.at.is_placed())
        {
            return Ok(());
        }
        self.call_and_catch_up(RootCall::AwaitEvacuation(node))
            .await
    }
}

impl MemberZones {
    #[compile_once]
    async fn send(self: &Arc<Self>, node: NodeId, call: Call, payload: Bytes) -> Attempt {
        if node == self.id {
            return self.handle(call, payload).await;
        }
        let message = [&to_json(&call), &b"\n"[..], &payload].concat();
        let response = match self
            .link
            .upgrade()
            .ok_or_else(stopping)?
            .call(node, message.into())
            .await
        {
            Err(error) if error.outcome() == Outcome::Unknown => return Ok(Err(error)),
            response => response?,
        };
        let error = |rest| {
            ErrorDetail::decode(rest).map_or_else(|_| unreadable(), |it| error_from_detail(&it))
        };
        match response.split_first() {
            Some((&SUCCEEDED, _)) => Ok(Ok(response.slice(1..))),
            Some((&FAILED, rest)) => Ok(Err(error(rest))),
            Some((&NOT_SERVED, rest)) => Err(error(rest)),
            _ => Ok(Err(unreadable().outcome_unknown())),
        }
    }

    #[compile_once]
    async fn handle(self: &Arc<Self>, call: Call, payload: Bytes) -> Attempt {
        let this = Arc::clone(self);
        Ok(match call {
            Call::Sync(update) => Ok(to_json(&self.sync(update))),
            Call::Order(id, order) => this.obey(id, order).await.map(|()| Bytes::new()),
            Call::Create(name) => {
                run_to_completion(async move {
                    let _guard = this.open.lock(&name).await;
                    Owner::Member(this).create(&name).await.map(Wire::encode)
                })
                .await
            }
            Call::Holder(name, call) => {
                self.site_replicas()?
                    .answer_as_holder(&name, call, payload)
                    .await
            }
            Call::HasTransactions | Call::HasSubzones | Call::HasHolders => Ok(Bytes::new()),
            Call::Health(call) => Ok(self.answer_about_health(call).await),
            Call::Drain => {
                self.is_drained.store(true, Ordering::Relaxed);
                Ok(Bytes::new())
            }
            Call::Zone(name, call) => match self.route(&name, call.level()).await? {
                Route::Here(entered) => self.handle_in(&name, entered, call, payload).await,
                Route::At(_) => return Err(moving()),
            },
        })
    }

    #[compile_once]
    async fn handle_in(
        &self,
        name: &str,
        entered: Entered,
        call: ZoneCall,
        payload: Bytes,
    ) -> Result<Bytes> {
        if entered.zone.app.zone_id != name {
            return Err(
                Error::not_found("there is no such zone; see `nexus zones list`")
                    .with("zone", name),
            );
        }
        match call {
            ZoneCall::Site | ZoneCall::Step => entered.into_site()?.answer(payload).await,
            ZoneCall::Sites(zone) => {
                let link = self.site_replicas()?.attached_link(&zone)?;
                Ok(to_json(&link.sites().await?))
            }
            ZoneCall::ToSite(zone, site) => {
                drop(entered.permit);
                let link = self.site_replicas()?.attached_link(&zone)?;
                link.send(site, payload).await
            }
            ZoneCall::CheckFrozen => self.is_frozen(name).then(Bytes::new).ok_or_else(moving),
            ZoneCall::CheckNotRemoved => (!self.is_site_removed(name))
                .then(Bytes::new)
                .ok_or_else(moving),
            ZoneCall::Describe => {
                let zone = self.led(name)?.zone;
                Ok(info(&zone, self.open.used(&zone)).encode())
            }
            ZoneCall::Authenticate(secret) => {
                let who = entered.zone.authenticate(&secret).await?;
                Ok(to_json(&SentPrincipal::from(&who)))
            }
            ZoneCall::S3Holder(access_key) => {
                let who = entered.zone.s3_holder(&access_key)?.principal;
                Ok(to_json(&SentPrincipal::from(&who)))
            }
            ZoneCall::Bearer(voucher) => {
                let who = entered.zone.services.people()?.bearer(&voucher);
                Ok(to_json(&who.as_ref().map(SentPrincipal::from)))
            }
            ZoneCall::BrowserLogin(request) => {
                let people = entered.zone.services.people()?;
                Ok(to_json(&people.browser_login(request).await?))
            }
            ZoneCall::AdoptRefusals(all) => refusals::adopt(&entered.zone, all)
                .await
                .map(|()| Bytes::new()),
            ZoneCall::Root(call) => {
                drop(entered.permit);
                entered
                    .zone
                    .until_closing(coordinate(&entered.zone, call))
                    .await
            }
        }
    }

    /// Sends a call to the leader of a zone, waiting for one if necessary.
    #[compile_once]
    async fn call_zone(
        self: &Arc<Self>,
        name: &str,
        call: ZoneCall,
        payload: Bytes,
    ) -> Result<Bytes> {
        let mut patience = Patience::default();
        loop {
            let attempt = match self.route(name, call.level()).await {
                Ok(Route::Here(entered)) => Ok(self
                    .handle_in(name, entered, call.clone(), payload.clone())
                    .await),
                Ok(Route::At(node)) => {
                    self.send(
                        node,
                        Call::Zone(name.to_owned(), call.clone()),
                        payload.clone(),
                    )
                    .await
                }
                Err(error) => Err(error),
            };
            match attempt {
                Ok(Err(error))
                    if !matches!(call, ZoneCall::Site | ZoneCall::Step | ZoneCall::ToSite(..)) =>
                {
                    patience.after(self, error).await?;
                }
                Ok(result) => return result,
                Err(error) => patience
                    .after(self, error)
                    .await
                    .map_err(|it| in_zone(name, &it))?,
            }
        }
    }

    /// Makes a call that has no payload, and whose result is JSON.
    async fn ask<T: DeserializeOwned>(self: &Arc<Self>, zone: &str, call: ZoneCall) -> Result<T> {
        from_json(&self.call_zone(zone, call, Bytes::new()).await?)
    }

    pub(super) async fn call_and_catch_up(self: &Arc<Self>, call: RootCall) -> Result<()> {
        let version = self.ask(ROOT_ZONE, ZoneCall::Root(call)).await?;
        self.catch_up(version)
            .await
            .map_err(|it| in_zone(ROOT_ZONE, &it))
    }

    pub(crate) async fn call_step(self: &Arc<Self>, name: &str, message: Bytes) -> Result<Bytes> {
        self.call_zone(name, ZoneCall::Step, message).await
    }

    pub(crate) async fn call_site(self: &Arc<Self>, name: &str, message: Bytes) -> Result<Bytes> {
        self.call_zone(name, ZoneCall::Site, message).await
    }

    #[compile_once]
    pub(crate) async fn call_holder(
        self: &Arc<Self>,
        node: NodeId,
        zone: &str,
        call: HolderCall,
        payload: Bytes,
    ) -> Result<Bytes> {
        let call = Call::Holder(zone.to_owned(), call);
        self.send(node, call, payload).await.map_err(|error| {
            let message = "the member that holds this site's replica does not answer; start \
                 it, or wait for `cluster.replace_after`, or run `nexus cluster remove` to replace it now";
            Error::unavailable(message)
                .with("node", shown(node))
                .because(error)
        })?
    }

    pub(crate) fn site_link(self: Arc<Self>, zone: &str) -> Arc<dyn SiteLink> {
        Arc::new(ThroughRoot(self, zone.to_owned()))
    }

    pub(crate) async fn bearer_in_root(self: &Arc<Self>, of: Voucher) -> Result<Option<Principal>> {
        let who: Option<SentPrincipal> = self.ask(ROOT_ZONE, ZoneCall::Bearer(of)).await?;
        Ok(who.map(SentPrincipal::into_principal))
    }

    pub(crate) async fn is_listed_in_root(self: &Arc<Self>, id: &str) -> Result<bool> {
        let call = RootCall::IsListed(id.to_owned());
        self.ask(ROOT_ZONE, ZoneCall::Root(call)).await
    }

    pub(crate) async fn confirm_freeze(self: &Arc<Self>, name: &str) -> Result<()> {
        self.call_zone(name, ZoneCall::CheckFrozen, Bytes::new())
            .await
            .map(drop)
    }

    pub(crate) async fn confirm_not_removed(self: &Arc<Self>, name: &str) -> Result<()> {
        self.call_zone(name, ZoneCall::CheckNotRemoved, Bytes::new())
            .await
            .map(drop)
    }

    pub(crate) async fn describe(self: &Arc<Self>, name: &str) -> Result<ZoneInfo> {
        Wire::decode(
            self.call_zone(name, ZoneCall::Describe, Bytes::new())
                .await?,
        )
    }

    /// Sends a zone's leader the audit trail of a released zone, or the refusals of a relayed request.
    pub async fn pass_refusals(self: Arc<Self>, name: String, trail: Result<Vec<Refusal>>) {
        let passed = match trail {
            Ok(all) if all.is_empty() => return,
            Ok(all) => {
                self.call_zone(&name, ZoneCall::AdoptRefusals(all), Bytes::new())
                    .await
            }
            Err(error) => Err(error),
        };
        if let Err(error) = passed {
            tracing::warn!(%error, zone = name, "cannot pass on a zone's audit trail; its refusals are still in this log");
        }
    }

    /// Makes a call that only a version with this feature understands.
    #[compile_once]
    pub(super) async fn probe(self: &Arc<Self>, node: NodeId, feature: Feature) -> Result<()> {
        let call = match feature {
            Feature::Transactions => Call::HasTransactions,
            Feature::Subzones => Call::HasSubzones,
            Feature::Holders => Call::HasHolders,
        };
        self.send(node, call, Bytes::new()).await?.map(drop)
    }

    pub(super) async fn ask_about_health<T: DeserializeOwned>(
        self: &Arc<Self>,
        node: NodeId,
        call: HealthCall,
    ) -> Result<T> {
        let limit = call.time_limit();
        let answer = tokio::time::timeout(limit, self.send(node, Call::Health(call), Bytes::new()));
        let late = |_| Error::unavailable("the member does not answer; see its log");
        from_json(&answer.await.map_err(late)?.flatten()?)
    }

    /// Makes the leader of a new zone create it.
    pub(crate) async fn create(self: &Arc<Self>, name: &str) -> Result<NewKey> {
        let leader = self
            .table
            .borrow()
            .find(name)
            .map_or(self.id, |it| it.at.leader);
        let created = self
            .send(leader, Call::Create(name.to_owned()), Bytes::new())
            .await;
        Wire::decode(created.flatten().map_err(|it| in_zone(name, &it))?)
    }

    /// Asks the leader of a zone to close it. A leader that cannot be reached is fenced by the stores.
    pub(crate) async fn close_at_leader(self: &Arc<Self>, id: &str) {
        let leader = self
            .table
            .borrow()
            .get(id)
            .map_or(self.id, |it| it.at.leader);
        let close = Order::Release {
            successor: None,
            is_optional: false,
        };
        drop(self.as_nodes().order(leader, id, close).await);
    }

    /// Tells the coordinator that a zone was closed, or asks it whether the zone may be opened. A
    /// member with a stale table therefore never takes a zone from its leader.
    pub(crate) async fn note_sleep(
        self: &Arc<Self>,
        zone: &ListedZone,
        closed: Option<Closed>,
    ) -> Result<()> {
        let (node, id) = (self.id, zone.id.clone());
        match closed {
            Some(closed) => {
                self.call_and_catch_up(RootCall::Closed(node, id, closed))
                    .await
            }
            None => self
                .ask::<bool>(ROOT_ZONE, ZoneCall::Root(RootCall::Opening(node, id)))
                .await?
                .then_some(())
                .ok_or_else(moving),
        }
    }

    /// Returns a client whose calls reach a zone on whichever member leads it.
    pub(crate) fn client(&self, zone: &str) -> Result<Client> {
        if let Some(client) = self.client.get() {
            return client.in_zone(zone);
        }
        let link = self.link.clone();
        let connect = move || {
            link.upgrade()
                .map_or_else(|| tokio::io::duplex(1).0, super::Link::connect)
        };
        let new = Client::in_process(&Options::default(), connect)?;
        self.client.get_or_init(|| new).in_zone(zone)
    }

    pub(crate) fn as_nodes(self: &Arc<Self>) -> impl Nodes + use<> {
        Members(Arc::clone(self))
    }
}

async fn coordinate(root: &ServedZone, call: RootCall) -> Result<Bytes> {
    let zones = root.zones()?.1;
    let coordinator = zones.coordinator()?;
    let this = Arc::clone(&coordinator);
    match call {
        RootCall::Version => {}
        RootCall::Opening(node, id) => return Ok(to_json(&this.note_opening(node, &id).await?)),
        RootCall::Closed(node, id, closed) => this.note_closed(node, &id, closed).await?,
        RootCall::Bring(node, name) => this.bring(&name, node).await?,
        RootCall::AwaitEvacuation(node) => this.until_evacuated(node).await,
        RootCall::IsListed(id) => return Ok(to_json(&zones.lists(&id))),
    }
    Ok(to_json(&coordinator.version()))
}

/// The coordinator's view of all members, through the one that it runs on.
struct Members(Arc<MemberZones>);

#[nexus_macros::forward(self.0.cluster)]
#[async_trait]
impl Nodes for Members {
    async fn sync(&self, node: NodeId, update: Update) -> Result<Report> {
        from_json(
            &self
                .0
                .send(node, Call::Sync(update), Bytes::new())
                .await??,
        )
    }

    async fn order(&self, node: NodeId, zone: &str, order: Order) -> Result<()> {
        self.0
            .send(node, Call::Order(zone.to_owned(), order), Bytes::new())
            .await?
            .map(drop)
    }

    fn members(&self) -> Vec<Member>;
    fn is_placed(&self) -> bool;
    async fn begin_placement(&self) -> Result<Vec<NodeId>>;
    fn note_lacking(&self, zones: usize, considered: Vec<NodeId>);
}

/// The link to the other sites of a zone, through whichever member leads the root zone.
struct ThroughRoot(Arc<MemberZones>, String);

#[async_trait]
impl SiteLink for ThroughRoot {
    fn zone(&self) -> &str {
        &self.1
    }

    async fn sites(&self) -> Result<Vec<SiteInfo>> {
        self.0.ask(ROOT_ZONE, ZoneCall::Sites(self.1.clone())).await
    }

    async fn send(&self, to: SiteId, message: Bytes) -> Result<Bytes> {
        let call = ZoneCall::ToSite(self.1.clone(), to);
        self.0.call_zone(ROOT_ZONE, call, message).await
    }
}
