//! The form in which internal requests about links and memories travel between members.

use nexus_api::{EntryPage, LinkCheck, LinkTarget, Memory};
use nexus_dispatch::requests::{FindLinkTarget, GetMemory, ListLinked};
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller, Dispatcher};
use nexus_kernel::Result;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::site::Site;
use crate::transport::calls::{decode, encode};
use crate::transport::sent::Proto;

#[derive(Serialize, Deserialize)]
pub(super) enum Lookup {
    LinkTarget(String, LinkCheck),
    LinkedEntries(String, Option<String>),
    Memory(String),
}

impl Lookup {
    pub(super) fn of(request: &AnyRequest) -> Option<Self> {
        if let Some(FindLinkTarget { path, check }) = request.get().cloned() {
            return Some(Self::LinkTarget(path, check));
        }
        if let Some(ListLinked { path, cursor }) = request.get().cloned() {
            return Some(Self::LinkedEntries(path, cursor));
        }
        request
            .get::<GetMemory>()
            .map(|it| Self::Memory(it.path.clone()))
    }

    /// Returns the function that decodes the reply.
    pub(super) fn reader(&self) -> fn(Value) -> Result<AnyAnswer> {
        match self {
            Self::LinkTarget(..) => |reply| decode::<LinkTarget>(reply).map(AnyAnswer::new),
            Self::LinkedEntries(..) => |reply| {
                Ok(AnyAnswer::new(
                    decode::<Option<Proto<EntryPage>>>(reply)?.map(|it| it.0),
                ))
            },
            Self::Memory(_) => |reply| Ok(AnyAnswer::new(decode::<Proto<Memory>>(reply)?.0)),
        }
    }

    pub(super) async fn serve(self, site: &Site, caller: &Caller) -> Result<Value> {
        let (request, reply): (AnyRequest, fn(AnyAnswer) -> Value) = match self {
            Self::LinkTarget(path, check) => {
                (AnyRequest::new(FindLinkTarget { path, check }), |it| {
                    encode(it.into_inner::<LinkTarget>())
                })
            }
            Self::LinkedEntries(path, cursor) => {
                (AnyRequest::new(ListLinked { path, cursor }), |it| {
                    encode(it.into_inner::<Option<EntryPage>>().map(Proto))
                })
            }
            Self::Memory(path) => (AnyRequest::new(GetMemory { path }), |it| {
                encode(Proto(it.into_inner::<Memory>()))
            }),
        };
        site.dispatch(caller, request).await.map(reply)
    }
}
