//! The operation table, which maps each API operation to its handler.
//!
//! `nexus-api` and `nexus-dispatch` declare the operations. Adding a handler here also offers the
//! operation over REST, gRPC and MCP, provided that its declaration names a route and a method.

use std::any::TypeId;
use std::collections::HashMap;
use std::sync::OnceLock;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use nexus_api::{Changed, Operation, Streamed};
use nexus_dispatch::{AnyAnswer, AnyRequest, Items, Request};
use nexus_kernel::Result;
use nexus_proto::Wire;

use crate::encoded::{Catalog, FromJson, ToJson, from_json};
use crate::local::Call;

mod accounts;
mod audit;
mod automation;
mod backups;
mod changes;
mod cluster;
mod conflicts;
mod content;
mod erase;
mod federation;
mod feed;
mod files;
mod history;
mod inodes;
mod jobs;
mod keys;
mod knowledge;
mod locks;
mod maintenance;
mod metadata;
mod objects;
mod people;
mod proposals;
mod public;
mod quotas;
mod records;
mod sandboxes;
mod sharing;
mod sites;
mod snapshots;
mod stores;
mod tasks;
mod undo;
mod uploads;
mod workspaces;
mod zones;

use changes::write_options;
pub(crate) use erase::erase_derived;
pub(crate) use keys::to_new_key;

pub(crate) fn table() -> &'static Table {
    // A static is always compiled, so a `LazyLock` would put every operation into the unit tests.
    static TABLE: OnceLock<Table> = OnceLock::new();
    TABLE.get_or_init(all_operations)
}

fn all_operations() -> Table {
    let mut table = Table::default();
    files::serve(&mut table);
    content::serve(&mut table);
    automation::serve(&mut table);
    changes::serve(&mut table);
    metadata::serve(&mut table);
    history::serve(&mut table);
    undo::serve(&mut table);
    conflicts::serve(&mut table);
    locks::serve(&mut table);
    tasks::serve(&mut table);
    snapshots::serve(&mut table);
    workspaces::serve(&mut table);
    stores::serve(&mut table);
    accounts::serve(&mut table);
    records::serve(&mut table);
    sharing::serve(&mut table);
    feed::serve(&mut table);
    inodes::serve(&mut table);
    objects::serve(&mut table);
    uploads::serve(&mut table);
    public::serve(&mut table);
    keys::serve(&mut table);
    maintenance::serve(&mut table);
    erase::serve(&mut table);
    jobs::serve(&mut table);
    people::serve(&mut table);
    zones::serve(&mut table);
    quotas::serve(&mut table);
    audit::serve(&mut table);
    federation::serve(&mut table);
    proposals::serve(&mut table);
    sites::serve(&mut table);
    backups::serve(&mut table);
    cluster::serve(&mut table);
    knowledge::serve(&mut table);
    sandboxes::serve(&mut table);
    automation::serve_at_sites(&mut table);
    table
}

type Handler = dyn Fn(Call, AnyRequest) -> BoxFuture<'static, Result<AnyAnswer>> + Send + Sync;

#[derive(Default)]
pub(crate) struct Table {
    handlers: HashMap<TypeId, Box<Handler>>,
    pub(crate) catalog: Catalog,
}

impl Table {
    pub(crate) fn handler(&self, request: &AnyRequest) -> Option<&Handler> {
        self.handlers.get(&request.operation()).map(Box::as_ref)
    }

    /// Adds an operation that has no codec. Protocols can call it only by its Rust type.
    fn handle<O: Operation, F>(&mut self, run: fn(Call, O) -> F)
    where
        F: Future<Output = Result<O::Answer>> + Send + 'static,
    {
        let handler = move |call, request: AnyRequest| {
            AnyAnswer::of::<O::Answer>(Box::pin(run(call, request.into_inner())))
        };
        self.handlers.insert(TypeId::of::<O>(), Box::new(handler));
    }

    /// Adds an operation, and offers it in JSON and as a gRPC message.
    fn serve<O, F>(&mut self, run: fn(Call, O) -> F)
    where
        O: Operation<Answer: Wire + ToJson> + Wire + FromJson,
        F: Future<Output = Result<O::Answer>> + Send + 'static,
    {
        self.serve_message(run);
        self.catalog.add_json::<O>(decode_json::<O>, |_| None);
    }

    /// Like `serve`, for an operation that changes the zone. REST also sends the new revision as a
    /// header.
    fn change<O, F>(&mut self, run: fn(Call, O) -> F)
    where
        O: Operation<Answer = Changed> + Wire + FromJson,
        F: Future<Output = Result<Changed>> + Send + 'static,
    {
        self.serve_message(run);
        self.catalog
            .add_json::<O>(decode_json::<O>, |changed| Some(changed.revision));
    }

    /// Adds an operation, and offers it as a gRPC message only.
    fn serve_message<O, F>(&mut self, run: fn(Call, O) -> F)
    where
        O: Operation<Answer: Wire> + Wire,
        F: Future<Output = Result<O::Answer>> + Send + 'static,
    {
        self.handle(run);
        self.catalog.add_message::<O>();
    }

    /// Adds an operation with a streamed response. It may share its name with an operation that has
    /// a single response.
    fn stream<O, F>(&mut self, run: fn(Call, Items<O>) -> F)
    where
        O: Streamed<Item: Wire + ToJson> + Wire + FromJson,
        F: Future<Output = Result<BoxStream<'static, Result<O::Item>>>> + Send + 'static,
    {
        self.handle(run);
        self.catalog.add_stream::<O>();
    }
}

fn decode_json<R: Request + FromJson>(bytes: Bytes) -> Result<AnyRequest> {
    from_json::<R>(&bytes).map(AnyRequest::new)
}
