//! The state that the HTTP handlers of one zone share.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use http::Extensions;
use nexus_app::{App, Gauges, Limits, ServedZone, Services};
use nexus_dispatch::{Dispatcher, Idempotency, ZoneClient};
use nexus_kernel::{Error, Result};
use nexus_mcp_engine::{Endpoint, Profile};
use nexus_resources::memory::Pool;
use nexus_service_api::{Context, Principal};

use crate::metrics::Metrics;
use crate::shared_memory::Regions;

/// The mount points through which a request is to be sent, as a request extension.
#[derive(Clone)]
pub(crate) struct Via(pub(crate) Vec<u64>);

/// What identified a request at the site that has forwarded it, as a request extension.
#[derive(Clone)]
pub(crate) struct OriginalRequest(pub(crate) Vec<u8>);

/// Marks a request that another member of the cluster has made itself, as a request extension.
#[derive(Clone, Copy)]
pub(crate) struct FromMember;

/// Marks a [`FromMember`] request that comes from another site of its zone, as a request extension.
#[derive(Clone, Copy)]
pub(crate) struct FromSite;

/// A zone, together with the server state that all zones share. Handlers receive it as a request
/// extension.
#[derive(Clone)]
pub(crate) struct Shared(Arc<Inner>);

#[derive(nexus_macros::SendSync)]
pub(crate) struct Inner {
    pub(crate) zone: ServedZone,
    pub(crate) dispatcher: Arc<dyn Dispatcher>,
    pub(crate) common: Common,
    /// The MCP endpoint of each profile, from its first request on.
    pub(crate) mcp: [OnceLock<Endpoint>; Profile::ALL.len()],
}

/// The metrics and the limits on memory, which all zones of a node share.
#[derive(Clone)]
pub(crate) struct Common {
    pub(crate) metrics: Arc<Metrics>,
    /// The memory budget for buffered request bodies.
    pub(crate) buffers: Pool,
    pub(crate) regions: Arc<Regions>,
}

impl Common {
    pub(crate) fn new(gauges: Arc<dyn Gauges>, limits: Limits) -> Self {
        Self {
            metrics: Arc::new(Metrics::new(gauges)),
            buffers: Pool::for_bodies(limits.buffered_bytes_max as u64),
            regions: Arc::default(),
        }
    }

    /// Creates the state of a zone.
    pub(crate) fn with(&self, zone: ServedZone) -> Shared {
        Shared(Arc::new(Inner {
            dispatcher: zone.dispatcher(),
            common: self.clone(),
            mcp: Default::default(),
            zone,
        }))
    }
}

/// Returns a tenant with the memory budget of the node that serves `app`.
pub(crate) fn node_of(app: &App) -> nexus_resources::Tenant {
    app.zone.tenant(&Principal::system())
}

impl Shared {
    /// Creates the state of the root zone.
    pub(crate) fn new(app: App, services: Services) -> Self {
        let zone = ServedZone::new(app, services);
        let common = node_of(&zone.app).sync_scope(|| Common::new(zone.gauges(), zone.app.limits));
        common.with(zone)
    }

    /// Returns the zone of a request.
    pub(crate) fn of(request: &Extensions) -> &Self {
        request
            .get()
            .expect("a request gets its zone before it is routed")
    }

    /// Returns a client for the zone, with the rights of `context`.
    pub(crate) fn client(&self, context: Context) -> ZoneClient {
        ZoneClient::new(Arc::clone(&self.dispatcher), context)
    }

    /// Returns a client for the sender of a request, with the request's idempotency key. That key
    /// is bound to the method and the URL, and to `body` if it is given.
    pub(crate) fn client_of(
        &self,
        request: &Extensions,
        body: Option<&[u8]>,
    ) -> Result<ZoneClient> {
        let context = request.get::<Context>().cloned();
        let context =
            context.ok_or_else(|| Error::unauthenticated("no API key was sent; send a key"))?;
        let mut idempotency = request.get::<Idempotency>().cloned();
        if let (Some(name), Some(body)) = (&mut idempotency, body) {
            name.request.extend(blake3::hash(body).as_bytes());
        }
        if let (Some(name), Some(original)) = (&mut idempotency, request.get::<OriginalRequest>()) {
            name.request.clone_from(&original.0);
        }
        let via = request.get::<Via>().map(|via| via.0.clone());
        if via.is_some() && self.services.federation.is_none() && self.services.remote.is_none() {
            return Err(Error::unsupported(
                "this server has no mounts; omit the header x-nexus-via",
            ));
        }
        let client = self.client(context).via(via.unwrap_or_default());
        Ok(client.with_idempotency(idempotency))
    }
}

impl Deref for Shared {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.0
    }
}

impl Deref for Inner {
    type Target = ServedZone;

    fn deref(&self) -> &ServedZone {
        &self.zone
    }
}
