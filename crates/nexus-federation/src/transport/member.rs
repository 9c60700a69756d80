//! Crosses a mount to a zone that another member of this cluster serves. A member is trusted, so
//! nothing that it sends is checked or limited.

use std::sync::Arc;

use async_stream::try_stream;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use futures::stream::BoxStream;
use nexus_api::{BatchChanged, Changed, LineageEntry, LogPage, ReadLog, Record, Right, Version};
use nexus_dispatch::requests::{Finding, Inspect, ListVersionSources, RemoveDirectory, Watch};
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller, Dispatcher, Idempotency, Items, Remote};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_proto::{Field, Wire, v1};
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::mounts::entrance::check_watch;
use crate::mounts::idempotency;
use crate::site::Site;
use crate::transactions::{BatchPart, Destination, LocateZones};
use crate::transport::calls::{Call, decode, encode, unreadable};
use crate::transport::claim::Claim;
use crate::transport::sent::{Proto, SentContext, SentPrincipal, from_base64, to_base64};

use key_watch::KeyWatch;

pub(crate) mod key_watch;
mod knowledge;

/// The header in which a member of the cluster states who is acting. A server must accept it only on
/// the authenticated channel between members.
pub const MEMBER_CALLER_HEADER: &str = "x-nexus-member-caller";
const HEADER_BYTES_MAX: usize = 256 << 10;
/// A longer description of a request with an idempotency key is not forwarded.
const REQUEST_BYTES_MAX: usize = 8 << 10;

#[derive(Serialize, Deserialize)]
enum MemberCaller {
    Guest {
        home: String,
        reference: String,
        claim: Box<Claim>,
        /// The caller before it crossed the mount.
        at_home: SentPrincipal,
    },
    Plain {
        principal: SentPrincipal,
        on_behalf_of: Option<String>,
    },
}

/// Returns the value of [`MEMBER_CALLER_HEADER`] with which a caller acts unchanged on another member.
#[must_use]
pub fn member_caller(who: &Context) -> String {
    let caller = MemberCaller::Plain {
        principal: SentPrincipal::from(&*who.principal),
        on_behalf_of: who.on_behalf_of.as_deref().map(str::to_owned),
    };
    to_base64(&caller)
}

/// A guest's request that [`Remote`] could only approximate with several gRPC calls.
#[derive(Serialize, Deserialize)]
pub(crate) struct GuestCall {
    header: String,
    context: SentContext,
    idempotency_key: Option<String>,
    via: Vec<u64>,
    request: GuestRequest,
}

#[derive(Serialize, Deserialize)]
enum GuestRequest {
    Lookup(knowledge::Lookup),
    Inspect(Inspect),
    LocateZones(LocateZones),
    BatchPart(BatchPart),
    RemoveDirectory {
        path: String,
        recursive: bool,
    },
    ListVersionSources {
        path: String,
        limit: usize,
        before: Option<u64>,
    },
}

impl GuestCall {
    pub(crate) fn is_change(&self) -> bool {
        matches!(
            self.request,
            GuestRequest::RemoveDirectory { .. } | GuestRequest::BatchPart(_)
        )
    }

    pub(crate) fn is_plan(&self) -> bool {
        matches!(self.request, GuestRequest::LocateZones(_))
    }

    pub(crate) fn is_from_coordinator(&self) -> bool {
        matches!(
            self.request,
            GuestRequest::LocateZones(_) | GuestRequest::BatchPart(_)
        )
    }
}

impl GuestRequest {
    fn of(request: &AnyRequest) -> Option<Self> {
        if let Some(inspect) = request.get::<Inspect>() {
            return Some(Self::Inspect(inspect.clone()));
        }
        if let Some(lookup) = knowledge::Lookup::of(request) {
            return Some(Self::Lookup(lookup));
        }
        if let Some(paths) = request.get::<LocateZones>() {
            return Some(Self::LocateZones(paths.clone()));
        }
        if let Some(part) = request.get::<BatchPart>() {
            return Some(Self::BatchPart(part.clone()));
        }
        if let Some(RemoveDirectory { path, recursive }) = request.get().cloned() {
            return Some(Self::RemoveDirectory { path, recursive });
        }
        let ListVersionSources {
            path,
            limit,
            before,
        } = request.get().cloned()?;
        Some(Self::ListVersionSources {
            path,
            limit,
            before,
        })
    }
}

/// The source of a version. The API has no message that consists of one.
#[derive(Clone)]
struct Source(LineageEntry);

impl Wire for Source {
    type Message = v1::LineageEntry;

    fn into_message(self) -> Self::Message {
        self.0.give()
    }

    fn from_message(message: Self::Message) -> Result<Self> {
        Field::take(message).map(Self)
    }
}

type Versions = Vec<(Version, Option<LineageEntry>)>;
type SentVersions = Vec<(Proto<Version>, Option<Proto<Source>>)>;

#[compile_once]
impl Site {
    /// Returns the caller that another member describes in [`MEMBER_CALLER_HEADER`]. A guest is
    /// counted against the zone's rate limit.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the guest's mount has ended, `LimitExceeded` above the rate limit, and
    /// `Unsupported` for a header that this version cannot read.
    pub async fn authenticate_member(&self, header: &str) -> Result<Context> {
        match from_base64::<MemberCaller>(header).ok_or_else(unreadable)? {
            MemberCaller::Plain {
                principal,
                on_behalf_of,
            } => Ok(Context {
                on_behalf_of: on_behalf_of.map(Arc::from),
                ..Context::new(Arc::new(principal.into_principal()))
            }),
            MemberCaller::Guest {
                home,
                reference,
                claim,
                at_home,
            } => {
                let mut context = Context::new(Arc::new(at_home.into_principal()));
                let reference = self.admit_through(&home, &reference)?;
                claim.admit(&self.state, &reference, &mut context).await?;
                Ok(context)
            }
        }
    }

    /// Sends a caller's request through a mount of a zone that is on another node.
    pub(crate) async fn forward_to_member(
        &self,
        zone: &str,
        reference: &str,
        claim: Claim,
        mut caller: Caller,
        mut request: AnyRequest,
    ) -> Result<AnyAnswer> {
        let guest = MemberCaller::Guest {
            home: self.state.name.clone(),
            reference: reference.to_owned(),
            claim: Box::new(claim),
            at_home: SentPrincipal::from(&*caller.context.principal),
        };
        let header = to_base64(&guest);
        if header.len() > HEADER_BYTES_MAX {
            return Err(Error::limit(
                "you are in too many groups to be described to the node that serves the mounted \
                 zone; use a key with fewer groups",
            ));
        }
        // The claim has this name.
        caller.context.on_behalf_of = None;
        idempotency::pack(&mut caller);
        if let Some(request) = GuestRequest::of(&request) {
            return self.send_guest_call(zone, header, caller, request).await;
        }
        check_watch(&request)?;
        if let Some(watch) = request.get_mut::<Watch>() {
            // `Remote` refuses a watch that still names a zone.
            watch.zone.take_if(|named| named == zone);
        }
        self.forward_as(zone, &header, caller, request).await
    }

    /// Sends a request over gRPC to the node that leads a zone. `header` describes the caller.
    pub(crate) async fn forward_as(
        &self,
        zone: &str,
        header: &str,
        caller: Caller,
        mut request: AnyRequest,
    ) -> Result<AnyAnswer> {
        let client = self
            .node
            .client(zone)?
            .with_header(MEMBER_CALLER_HEADER, header)?;
        let client = match &caller.idempotency {
            Some(change) if self.state.is_shared() && change.request.len() <= REQUEST_BYTES_MAX => {
                let request = BASE64_URL_SAFE_NO_PAD.encode(&change.request);
                client.with_header(nexus_dispatch::ORIGINAL_REQUEST_HEADER, &request)?
            }
            _ => client,
        };
        let remote = Remote::new(Arc::clone(&self.state.clock), move |_| Ok(client.clone()));
        let key = KeyWatch::new(&caller.context, &self.state.clock);
        key.guard_request(&mut request);
        let mut answer = if let Some(Items(log)) = request.get::<Items<ReadLog>>().cloned() {
            AnyAnswer::new(stream_log(remote, caller, log).await?)
        } else {
            let is_change = request.row.right != Right::Read;
            key.during(is_change, remote.dispatch(&caller, request))
                .await?
        };
        key.guard_answer(&mut answer);
        Ok(answer)
    }

    async fn send_guest_call(
        &self,
        zone: &str,
        header: String,
        caller: Caller,
        request: GuestRequest,
    ) -> Result<AnyAnswer> {
        let call = Box::new(GuestCall {
            header,
            context: SentContext(caller.context),
            idempotency_key: caller.idempotency.map(|it| it.key),
            via: caller.via,
            request,
        });
        let read: fn(Value) -> Result<AnyAnswer> = match call.request {
            GuestRequest::Inspect(_) => |reply| decode::<Finding>(reply).map(AnyAnswer::new),
            GuestRequest::Lookup(ref lookup) => lookup.reader(),
            GuestRequest::LocateZones(_) => {
                |reply| decode::<Vec<Destination>>(reply).map(AnyAnswer::new)
            }
            GuestRequest::BatchPart(_) => |reply| {
                let changes = decode::<Option<Proto<BatchChanged>>>(reply)?;
                Ok(AnyAnswer::new(changes.map(|it| it.0)))
            },
            GuestRequest::RemoveDirectory { .. } => {
                |reply| Ok(AnyAnswer::new(decode::<Proto<Changed>>(reply)?.0))
            }
            GuestRequest::ListVersionSources { .. } => |reply| {
                let versions = decode::<SentVersions>(reply)?.into_iter();
                let versions =
                    versions.map(|(version, source)| (version.0, source.map(|it| it.0.0)));
                Ok(AnyAnswer::new(versions.collect::<Versions>()))
            },
        };
        let reply = self.try_call(zone, Call::Guest(call)).await?;
        read(reply.ok_or_else(mount_ended)?)
    }

    pub(crate) async fn serve_guest_call(&self, call: GuestCall) -> Result<Value> {
        let guest = self.authenticate_member(&call.header).await?;
        let caller = Caller {
            context: Context {
                principal: guest.principal,
                on_behalf_of: guest.on_behalf_of,
                ..call.context.0
            },
            idempotency: call.idempotency_key.map(|key| Idempotency {
                key,
                request: Vec::new(),
            }),
            via: call.via,
        };
        match call.request {
            GuestRequest::Inspect(inspect) => {
                let answer = self.dispatch(&caller, AnyRequest::new(inspect)).await?;
                Ok(encode(answer.into_inner::<Finding>()))
            }
            GuestRequest::Lookup(lookup) => lookup.serve(self, &caller).await,
            GuestRequest::LocateZones(paths) => {
                let answer = self.dispatch(&caller, AnyRequest::new(paths)).await?;
                Ok(encode(answer.into_inner::<Vec<Destination>>()))
            }
            GuestRequest::BatchPart(part) => {
                let answer = self.dispatch(&caller, AnyRequest::new(part)).await?;
                Ok(encode(
                    answer.into_inner::<Option<BatchChanged>>().map(Proto),
                ))
            }
            GuestRequest::RemoveDirectory { path, recursive } => {
                let request = AnyRequest::new(RemoveDirectory { path, recursive });
                let changed: Changed = self.dispatch(&caller, request).await?.into_inner();
                Ok(encode(Proto(changed)))
            }
            GuestRequest::ListVersionSources {
                path,
                limit,
                before,
            } => {
                let request = AnyRequest::new(ListVersionSources {
                    path,
                    limit,
                    before,
                });
                let versions: Versions = self.dispatch(&caller, request).await?.into_inner();
                let sent = versions
                    .into_iter()
                    .map(|(version, source)| (Proto(version), source.map(Source).map(Proto)));
                Ok(encode(sent.collect::<SentVersions>()))
            }
        }
    }
}

/// Reads the log page by page, because gRPC has no method that streams it.
async fn stream_log(
    remote: Remote,
    caller: Caller,
    mut log: ReadLog,
) -> Result<BoxStream<'static, Result<Record>>> {
    log.in_parts = false;
    let first = remote.dispatch(&caller, AnyRequest::new(log.clone()));
    let mut page: LogPage = first.await?.into_inner();
    Ok(Box::pin(try_stream! {
        loop {
            for record in page.records {
                yield record;
            }
            let Some(next) = page.next else { break };
            log.cursor = Some(next);
            page = remote.dispatch(&caller, AnyRequest::new(log.clone())).await?.into_inner();
        }
    }))
}
