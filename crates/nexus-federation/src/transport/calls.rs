//! [`Call`]: what one zone asks of another to manage mounts. A call is executed directly if the zone
//! is on this node, and is otherwise sent as JSON.

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ok};
use nexus_api::{ROOT_ZONE, Role};
use nexus_kernel::{Error, Kind, Outcome, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_services::task::run_to_completion;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::mounts::managing::Delegated;
use crate::mounts::names;
use crate::mounts::rules::Inherited;
use crate::records::Reference;
use crate::site::{Located, Site, no_such_zone};
use crate::sites::mechanisms::SiteId;
use crate::sites::messages::{HomeCall, ModeCall, Payload, RosterCall};
use crate::transactions::TransactionCall;
use crate::transport::departure::DepartureCall;
use crate::transport::member::GuestCall;
use crate::transport::messages::{
    EraseCall, ForkCall, HookMessage, MountPointCall, MoveCall, QuotaCall, RemovalCall,
    RestoreCall, SnapshotCall, SqlCall,
};
use crate::transport::sent::{Proto, SentContext};

/// How often a repeatable call is sent while its responses are lost.
const TRIES_MAX: usize = 3;

/// Members of different versions exchange calls during an upgrade, so a variant must keep its form.
#[derive(Serialize, Deserialize)]
pub(crate) enum Call {
    /// Continues an administrative request whose path leads into the zone.
    Manage(Box<Delegated>),
    /// Serves a guest's request that has no gRPC method.
    Guest(Box<GuestCall>),
    /// Returns the inode of a directory that a root administrator wants to mount.
    FindDirectory {
        who: SentContext,
        path: String,
    },
    Attach {
        who: SentContext,
        reference: Box<Reference>,
    },
    Release {
        reference: String,
    },
    SetRole(RoleChange),
    MountPoint(Box<MountPointCall>),
    /// Removes the roles of the users of a destroyed zone.
    ForgetGuests {
        home: String,
    },
    /// Returns the names of the zones that are mounted, or are being mounted.
    MountedZones {
        also_in_roots: bool,
    },
    /// Returns whether a mount still needs the reference, after ending it if it is a leftover.
    Needs {
        reference: String,
    },
    /// Returns the `SplitRecord` of the mount that holds the reference, if it has one.
    SplitOf {
        reference: String,
    },
    /// Closes the history of a directory that was split off, to one subject or by a restriction.
    CloseHistory {
        who: SentContext,
        former: u64,
        subject: Option<String>,
    },
    /// Gives a subzone the rules above it, and returns its `Receipt`.
    Inherit(Box<Inherited>),
    /// Asks a zone's own leader to ensure that a subzone has the rules, or to send them `again`.
    HandDown {
        mount: u64,
        again: bool,
    },
    /// Returns the roles on the root directory that a split may have copied.
    RolesFromSplit,
    Reconcile {
        also_mounts: bool,
    },
    /// Fails if anything refers to the zone, and otherwise returns the references that it holds.
    PrepareDestroy,
    Fork(ForkCall),
    /// Makes a subzone tell its parent if the grants inside it have changed.
    ReportGrants,
    /// Each of these four names the reference of the mount that it concerns.
    FetchGrants(String),
    Removal(String, RemovalCall),
    Quota(String, QuotaCall),
    Sql(String, SqlCall),
    Hook(Box<HookMessage>),
    /// Concerns the approved automation of the named zone.
    Automation(String, Value),
    /// Wakes the automation that follows the named zone.
    Wake(String),
    /// Returns the `SplitRecord` of the subzone that these mount points lead to.
    SubzoneSplit {
        via: Vec<u64>,
    },
    Root(RootCall),
    Transaction(TransactionCall),
    Snapshot(Box<SnapshotCall>),
    Erase(SentContext, Box<EraseCall>),
    Move(MoveCall),
    Departure(Box<DepartureCall>),
    Mode(ModeCall),
    Home(HomeCall),
    Restore(RestoreCall),
    /// Delivers a message from another site to the zone's synchroniser.
    Synchronise {
        from: SiteId,
        body: Payload,
    },
}

/// The calls that only the root zone answers.
#[derive(Serialize, Deserialize)]
pub(crate) enum RootCall {
    ZoneNames,
    /// Concerns the sites of the named zone.
    Roster(String, RosterCall),
    /// Returns the description of a zone, if it exists.
    DescribeZone {
        name: String,
    },
    CreateZone {
        name: String,
        description: Option<String>,
    },
    DestroyZone {
        name: String,
    },
    SkipRevisions {
        name: String,
    },
    /// Returns whether the topology lock was granted.
    Lock {
        lease: String,
    },
    /// Returns whether the lease has been held without interruption.
    Renew {
        lease: String,
    },
    Unlock {
        lease: String,
    },
}

/// Grants or revokes a role on the directory of a reference, as a root administrator.
#[derive(Serialize, Deserialize)]
pub(crate) struct RoleChange {
    pub who: SentContext,
    pub reference: String,
    pub subject: String,
    pub role: Role,
    pub is_granted: bool,
}

impl Call {
    /// Returns whether the call is a step of a transaction, which cannot commit on a node that has
    /// lost the zone.
    fn is_fenced_by_commit(&self) -> bool {
        match self {
            Self::Guest(call) => call.is_from_coordinator(),
            Self::Snapshot(call) => matches!(**call, SnapshotCall::Add { .. }),
            Self::Transaction(call) => matches!(
                call,
                TransactionCall::Finish { .. } | TransactionCall::Cut { .. }
            ),
            _ => false,
        }
    }

    /// Returns whether a later commit checks the reply.
    fn is_plan(&self) -> bool {
        match self {
            Self::Guest(call) => call.is_plan(),
            call => matches!(call, Self::Transaction(TransactionCall::Cut { .. })),
        }
    }

    /// Returns whether the call concerns the zones of one site, which serves it even as a follower.
    fn is_for_own_site(&self) -> bool {
        match self {
            Self::Manage(delegated) => delegated.is_for_own_site(),
            // A guest gets its name at its own site, which then forwards the request.
            call => matches!(call, Self::Guest(_) | Self::MountedZones { .. }),
        }
    }

    fn is_repeatable(&self) -> bool {
        use RootCall::{CreateZone, DestroyZone, Lock, SkipRevisions};
        match self {
            Self::Manage(_) | Self::Guest(_) | Self::Home(_) => !self.is_change(),
            Self::Synchronise { .. } | Self::Root(RootCall::Roster(_, RosterCall::Send { .. })) => {
                false
            }
            Self::Root(
                CreateZone { .. } | DestroyZone { .. } | SkipRevisions { .. } | Lock { .. },
            ) => false,
            Self::Fork(_) | Self::MountPoint(_) => false,
            call => !matches!(call, Self::Automation(..)),
        }
    }

    /// Returns whether a lost response leaves the outcome of the caller's own request unknown.
    fn is_change(&self) -> bool {
        match self {
            Self::Manage(delegated) => delegated.is_change(),
            Self::Guest(call) => call.is_change(),
            Self::Erase(_, call) => matches!(&**call, EraseCall::Erase(part) if !part.dry_run),
            Self::Home(call) => call.is_change(),
            Self::Mode(call) => matches!(call, ModeCall::Set(_)),
            Self::Synchronise { .. } | Self::Root(RootCall::Roster(_, RosterCall::Send { .. })) => {
                true
            }
            Self::Root(call) => matches!(
                call,
                RootCall::CreateZone { .. } | RootCall::DestroyZone { .. }
            ),
            Self::Attach { .. }
            | Self::Release { .. }
            | Self::SetRole(_)
            | Self::MountPoint(_)
            | Self::Fork(_)
            | Self::Transaction(_)
            | Self::Automation(..)
            | Self::CloseHistory { .. }
            | Self::Reconcile { .. } => true,
            Self::FindDirectory { .. }
            | Self::MountedZones { .. }
            | Self::Needs { .. }
            | Self::Hook(_)
            | Self::Wake(_)
            | Self::SubzoneSplit { .. }
            | Self::ForgetGuests { .. }
            | Self::Inherit(_)
            | Self::HandDown { .. }
            | Self::ReportGrants
            | Self::FetchGrants(_)
            | Self::Removal(..)
            | Self::Quota(..)
            | Self::Sql(..)
            | Self::Move(_)
            | Self::Departure(_)
            | Self::Restore(_)
            | Self::RolesFromSplit
            | Self::Snapshot(_)
            | Self::SplitOf { .. }
            | Self::PrepareDestroy => false,
        }
    }
}

pub(crate) type Replying<'a> = BoxFuture<'a, Result<Value>>;

pub(crate) fn encode(reply: impl Serialize) -> Value {
    serde_json::to_value(reply).expect("a reply is plain data")
}

pub(crate) fn decode<T: DeserializeOwned>(reply: Value) -> Result<T> {
    serde_json::from_value(reply).map_err(|_| unreadable().outcome_unknown())
}

/// The parser's error is left out, because it may quote a secret.
pub(crate) fn unreadable() -> Error {
    Error::unsupported(
        "a message between two members of the cluster cannot be read; run the same version of \
         Nexus on all members",
    )
}

fn reply<'a, T: Serialize + 'a>(work: impl Future<Output = Result<T>> + Send + 'a) -> Replying<'a> {
    work.map(|done| done.map(encode)).boxed()
}

/// Returns the same error for a call that changed nothing that its caller asked for.
pub(crate) fn not_applied(error: Error) -> Error {
    if error.outcome() == Outcome::NotApplied {
        return error;
    }
    error.to_not_applied().because(error)
}

#[compile_once]
impl Site {
    /// Executes a message that another member passed to [`Node::call`](crate::Node::call). The call
    /// runs to its end even if this future is dropped.
    ///
    /// # Errors
    ///
    /// `Unsupported` for a message that this version cannot read, and the errors of the call.
    pub async fn answer(self, message: Bytes) -> Result<Bytes> {
        let call = serde_json::from_slice(&message).map_err(|_| unreadable())?;
        let reply = self.run_for_this_site(call).await?.unwrap_or_default();
        Ok(reply.to_string().into())
    }

    /// Works like [`answer`](Self::answer), for a message from another site of this zone.
    ///
    /// # Errors
    ///
    /// The errors of `answer`, and `Unsupported` for a call that concerns this site's other zones.
    pub async fn answer_other_site(self, message: Bytes) -> Result<Bytes> {
        let call: Call = serde_json::from_slice(&message).map_err(|_| unreadable())?;
        // An earlier version asks the leader for the mounted zones.
        let is_refused = call.is_for_own_site() && !matches!(call, Call::MountedZones { .. });
        if is_refused || matches!(call, Call::Root(_)) {
            self.state.check_not_shared()?;
        }
        Ok(self.run(call).await?.to_string().into())
    }

    /// Calls a zone. Returns `None` if there is no such zone.
    pub(crate) async fn try_call<T: DeserializeOwned>(
        &self,
        zone: &str,
        call: Call,
    ) -> Result<Option<T>> {
        self.deliver(zone, call).await?.map(decode).transpose()
    }

    /// Calls a zone that must exist.
    pub(crate) async fn call<T: DeserializeOwned>(&self, zone: &str, call: Call) -> Result<T> {
        decode(
            self.deliver(zone, call)
                .await?
                .ok_or_else(|| no_such_zone(zone))?,
        )
    }

    pub(crate) async fn call_root<T: DeserializeOwned>(&self, call: RootCall) -> Result<T> {
        self.call(ROOT_ZONE, Call::Root(call)).await
    }

    fn deliver<'a>(&'a self, zone: &'a str, call: Call) -> BoxFuture<'a, Result<Option<Value>>> {
        Box::pin(async move {
            let is_own_status = matches!(&call, Call::Root(RootCall::Roster(of, RosterCall::Status)) if *of == self.state.name);
            // A guest has passed a mount of this site.
            let is_allowed = is_own_status || self.may_call_out || matches!(call, Call::Guest(_));
            if zone != self.state.name && !is_allowed {
                self.state.check_not_shared()?;
            }
            let is_change = call.is_change();
            let locating = match call.is_fenced_by_commit() {
                true => self.node.locate_unconfirmed(zone),
                false => self.node.locate(zone),
            };
            let replied = match locating.await.map_err(not_applied)? {
                Located::Here(site) => site.run_for_this_site(call).await,
                Located::Elsewhere => self.send_call(zone, call).await,
                Located::Missing => Ok(None),
            };
            if is_change {
                replied
            } else {
                replied.map_err(not_applied)
            }
        })
    }

    /// Executes a call from another zone of this node, at the leader if this site only follows.
    pub(crate) async fn run_for_this_site(self, mut call: Call) -> Result<Option<Value>> {
        if let (Call::SetRole(change), Some(site)) = (&mut call, &self.state.joined_as) {
            change.subject = names::of_actor(&change.subject, |id| names::id_at_site(site, id));
        }
        if let (Call::ForgetGuests { home }, Some(site)) = (&mut call, &self.state.joined_as) {
            *home = names::home_at_site(site, home);
        }
        if let Call::Departure(call) = &mut call
            && let DepartureCall::Apply(order) = &mut **call
        {
            order.site.clone_from(&self.state.joined_as);
        }
        // Another site must not choose the references that this one releases.
        if matches!(call, Call::PrepareDestroy) && self.state.is_shared() {
            return Ok(Some(Value::Array(Vec::new())));
        }
        match self.state.follows() && !call.is_for_own_site() {
            true => self.send_call(&self.state.name, call).await,
            false => self.run(call).await.map(Some),
        }
    }

    async fn send_call(&self, zone: &str, call: Call) -> Result<Option<Value>> {
        let message = Bytes::from(encode(&call).to_string());
        let mut tries = 1;
        loop {
            let calling = match call.is_fenced_by_commit() {
                true => self.node.call_unconfirmed(zone, message.clone()),
                false => self.node.call(zone, message.clone()),
            };
            let error = match calling.await {
                Ok(reply) => {
                    let reply = serde_json::from_slice(&reply);
                    return reply.map(Some).map_err(|_| unreadable().outcome_unknown());
                }
                Err(error) => error,
            };
            match (error.kind(), error.outcome()) {
                (Kind::Unavailable, Outcome::Unknown)
                    if call.is_repeatable() && tries < TRIES_MAX =>
                {
                    tries += 1;
                }
                // The zone may have been destroyed after it was located.
                (Kind::NotFound, _) if matches!(self.has_zone(zone).await, Ok(false)) => {
                    return Ok(None);
                }
                _ if tries > 1 => return Err(error.outcome_unknown()),
                _ => return Err(error),
            }
        }
    }

    fn run(self, call: Call) -> Replying<'static> {
        // A wait for a lock or a task must end when its caller has gone.
        if matches!(&call, Call::Home(call) if call.is_change()) {
            return Box::pin(async move {
                self.node.confirm_leadership().await?;
                self.execute(call).await
            });
        }
        Box::pin(run_to_completion(async move {
            // Replies come from memory, which is out of date on a node that has lost the zone.
            if call.is_fenced_by_commit() {
                return self.confirming(call.is_plan(), self.execute(call)).await;
            }
            self.node.confirm_leadership().await?;
            self.execute(call).await
        }))
    }

    fn execute(&self, call: Call) -> Replying<'_> {
        let state = &self.state;
        match call {
            Call::Manage(delegated) => self.take_over(*delegated).boxed(),
            Call::Guest(call) => self.serve_guest_call(*call).boxed(),
            Call::FindDirectory { who, path } => reply(async move {
                let who = self.as_root_administrator(&who.0);
                state.shares.owned_directory(&who, &path).await
            }),
            Call::Attach { who, reference } => reply(self.attach(who.0, *reference)),
            Call::Release { reference } => reply(async move {
                state
                    .remove_reference(&Context::system(), &reference)
                    .await?;
                self.end_inheritance().await
            }),
            Call::Inherit(rules) => reply(self.inherit(*rules)),
            Call::HandDown { mount, again } => reply(self.hand_down_for_follower(mount, again)),
            Call::RolesFromSplit => reply(state.shares.roles_from_split()),
            Call::ForgetGuests { home } => reply(self.forget_guests(home)),
            Call::ReportGrants => reply(self.report_grants(false).map(Ok)),
            Call::FetchGrants(reference) => reply(self.fetch_grants(reference)),
            Call::Removal(reference, call) => reply(self.answer_removal_call(reference, call)),
            Call::Quota(reference, call) => self.answer_quota_call(reference, call).boxed(),
            Call::Sql(reference, call) => self.answer_sql_call(reference, call).boxed(),
            Call::Wake(zone) => reply(ok(self.node.wake_automation(zone))),
            Call::Automation(zone, body) => self.answer_automation(zone, body).boxed(),
            Call::Hook(message) => self.answer_hook_message(*message).boxed(),
            Call::SubzoneSplit { via } => reply(self.subzone_split(via)),
            Call::SetRole(change) => reply(self.change_role(change)),
            Call::MountPoint(call) => self.answer_mount_point_call(*call).boxed(),
            Call::MountedZones { also_in_roots } => reply(ok(state.mounted_zones(also_in_roots))),
            Call::Needs { reference } => reply(async move { self.needs(&reference).await }),
            Call::SplitOf { reference } => {
                reply(ok(state.mount_with(&reference).and_then(|it| it.split)))
            }
            Call::CloseHistory {
                who,
                former,
                subject,
            } => reply(self.close_history(who.0, former, subject)),
            Call::Reconcile { also_mounts } => {
                reply(self.reconcile_zone(also_mounts).map(Proto).map(Ok))
            }
            Call::Transaction(call) => self.execute_transaction_call(call).boxed(),
            Call::Departure(call) => self.answer_departure_call(*call).boxed(),
            Call::Move(call) => self.answer_move_call(call).boxed(),
            Call::Fork(call) => self.answer_fork_call(call).boxed(),
            Call::Snapshot(call) => self.execute_snapshot_call(*call).boxed(),
            Call::PrepareDestroy => reply(self.prepare_destroy()),
            Call::Erase(who, call) => self.execute_erase_call(who, *call).boxed(),
            Call::Restore(call) => self.answer_restore_call(call).boxed(),
            Call::Mode(call) => self.answer_mode_call(call).boxed(),
            Call::Home(call) => self.execute_home_call(call).boxed(),
            Call::Synchronise { from, body } => reply(self.synchronise(from, body)),
            Call::Root(call) => self.execute_in_root(call).boxed(),
        }
    }

    async fn execute_in_root(&self, call: RootCall) -> Result<Value> {
        let (node, topology) = (&self.node, &self.state.topology);
        match call {
            RootCall::Roster(zone, call) => self.roster(&zone).answer(call).await,
            RootCall::ZoneNames => Ok(encode(node.zone_names())),
            RootCall::DescribeZone { name } => Ok(encode(node.zone_description(&name))),
            RootCall::CreateZone { name, description } => node
                .create_zone(&name, description)
                .await
                .map(Proto)
                .map(encode),
            RootCall::DestroyZone { name } => node.destroy_zone(&name).await.map(encode),
            RootCall::SkipRevisions { name } => node.skip_revisions(&name).await.map(encode),
            RootCall::Lock { lease } => Ok(encode(topology.grant(lease).await)),
            RootCall::Renew { lease } => Ok(encode(topology.renew(&lease))),
            RootCall::Unlock { lease } => {
                topology.release(&lease);
                Ok(Value::Null)
            }
        }
    }
}
