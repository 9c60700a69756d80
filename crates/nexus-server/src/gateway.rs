//! The server of a cluster member. It accepts every request, and serves it if this member leads the
//! request's zone. Otherwise it serves a read from its replica, relays the request through a mount,
//! or forwards it.
//!
//! A connection is therefore tied to no zone and to no leader, and survives their changes.

use std::collections::HashSet;
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use futures::stream::BoxStream;
use http::HeaderValue;
use hyper_util::rt::TokioExecutor;
use hyper_util::server::conn::auto::Builder;
use nexus_app::member::{MemberParts, MemberZones};
use nexus_app::{App, Gauges, Limits, Sample, ServedZone, Services};
use nexus_kernel::Result;
use nexus_placement::{NodeId, shown};
use nexus_store_api::CacheStore;
use parking_lot::RwLock;
use tokio_util::sync::CancellationToken;

use crate::following::Reader;
use crate::health::MemberHealth;
use crate::pausing::Announcer;
use crate::shared::{Common, Shared};
use crate::tls::Stream;

mod connections;
mod lent_body;
mod peers;
mod relaying;
mod requests;
mod watches;

/// The two kinds of connection between members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// Forwarded requests of a client, which carry the client's credential.
    Clients,
    /// A member's own requests, which are trusted.
    Members,
}

/// Connections between members, which the driver of the cluster authenticates and encrypts.
#[async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Connects to a member. Fails with `Unsupported` if it is too old to have this lane.
    async fn connect(&self, node: NodeId, lane: Lane) -> Result<Box<dyn Stream>>;

    /// Returns the connections from other members. It is called once.
    fn connections(&self) -> BoxStream<'static, (Lane, Box<dyn Stream>)>;
}

/// Provides this member's replicas for reading.
pub trait Readers: Send + Sync + 'static {
    /// Returns the reader if it is open and may be used. With `is_wanted`, it is opened for later
    /// requests otherwise.
    fn reader(&self, is_wanted: bool) -> Option<Reader>;
}

/// The server of a cluster member.
#[derive(nexus_macros::SendSync)]
pub struct Gateway {
    /// The zones that the member leads.
    pub member: Arc<MemberZones>,
    transport: Arc<dyn Transport>,
    readers: Arc<dyn Readers>,
    health: Arc<dyn MemberHealth>,
    id: HeaderValue,
    limits: Limits,
    builder: Builder<TokioExecutor>,
    common: Common,
    /// The root zone, while this member leads it.
    root: RwLock<Option<Shared>>,
    peers: peers::Peers,
    relays: relaying::Relays,
    announcer: Option<Arc<Announcer>>,
    /// Ends all connections.
    cut_off: CancellationToken,
}

#[nexus_macros::compile_once]
impl Gateway {
    /// Creates the server, which does nothing until it [serves](Self::serve). `cache` is the cache
    /// store, if the members share one. Its buffers come from the current tenant's memory budget.
    #[must_use]
    pub fn new(
        parts: MemberParts,
        transport: Arc<dyn Transport>,
        readers: Arc<dyn Readers>,
        health: Arc<dyn MemberHealth>,
        cache: Option<Arc<dyn CacheStore>>,
    ) -> Arc<Self> {
        let limits = Limits::default();
        Arc::new_cyclic(|this: &Weak<Self>| Self {
            id: shown(parts.cluster.id())
                .try_into()
                .expect("an id is hexadecimal"),
            announcer: cache.map(|it| Arc::new(Announcer::new(it, shown(parts.cluster.id())))),
            member: Arc::new(MemberZones::new(parts, this.clone())),
            transport,
            readers,
            health,
            limits,
            builder: crate::connection::builder(limits.silence_max),
            common: Common::new(Arc::new(AllGauges(this.clone())), limits),
            root: RwLock::default(),
            peers: peers::Peers::default(),
            relays: relaying::Relays::default(),
            cut_off: CancellationToken::new(),
        })
    }

    /// Creates a reader whose requests count in this server's metrics and limits.
    #[must_use]
    pub fn reader(&self, app: App, services: Services) -> Reader {
        Reader::of(self.common.with(ServedZone::new(app, services)))
    }

    /// Begins to serve the root zone.
    pub fn begin_term(&self, app: App, services: Services) {
        let root = self.common.with(ServedZone::new(app, services));
        *self.root.write() = Some(root.clone());
        self.member.begin_term(root.zone.clone());
        root.start(root.app.closing.clone());
    }

    /// Stops serving the root zone.
    pub async fn end_term(&self) {
        Arc::clone(&self.member).end_term().await;
        *self.root.write() = None;
    }
}

/// The metrics of the root zone if it is open here, and of the member.
struct AllGauges(Weak<Gateway>);

impl Gauges for AllGauges {
    fn sample(&self) -> Vec<Sample> {
        let Some(gateway) = self.0.upgrade() else {
            return Vec::new();
        };
        let sample = |zone: Shared| zone.gauges().sample();
        let (root, own) = (gateway.root.read().clone(), gateway.health.sample());
        let (mut all, rest) = match (root, gateway.readers.reader(false)) {
            (Some(root), _) => (sample(root), own),
            // A replica does not know the member's disk.
            (None, Some(reader)) => (own, sample(reader.root)),
            (None, None) => return own,
        };
        let known: HashSet<_> = all.iter().map(|it| it.name).collect();
        all.extend(rest.into_iter().filter(|it| !known.contains(it.name)));
        all
    }
}
