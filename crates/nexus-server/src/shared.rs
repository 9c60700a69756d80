//! The state of the handlers of one zone.

use std::ops::Deref;
use std::sync::Arc;

use nexus_app::{App, ServedZone, Services};
use nexus_dispatch::{Dispatcher, ZoneClient};
use nexus_service_api::Context;
use tokio::sync::Semaphore;

use crate::metrics::Metrics;

/// A zone, and what the server keeps for all zones together.
#[derive(Clone)]
pub(crate) struct Shared(Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) zone: ServedZone,
    pub(crate) dispatcher: Arc<dyn Dispatcher>,
    pub(crate) metrics: Arc<Metrics>,
    /// One permit for each byte of a body that may be held.
    pub(crate) buffers: Arc<Semaphore>,
}

impl Shared {
    /// For the root zone.
    pub(crate) fn new(app: App, services: Services) -> Self {
        let zone = ServedZone::new(app, services);
        let (app, handles) = (&zone.app, Arc::clone(&zone.handles));
        Self(Arc::new(Inner {
            dispatcher: zone.dispatcher(),
            metrics: Arc::new(Metrics::new(
                app.zone.clone(),
                Arc::clone(&app.gauges),
                handles,
            )),
            buffers: Arc::new(Semaphore::new(app.limits.buffered_bytes_max)),
            zone,
        }))
    }

    /// For another zone, which shares the metrics and the room for bodies.
    pub(crate) fn beside(&self, zone: ServedZone) -> Self {
        Self(Arc::new(Inner {
            dispatcher: zone.dispatcher(),
            metrics: Arc::clone(&self.metrics),
            buffers: Arc::clone(&self.buffers),
            zone,
        }))
    }

    /// The zone as this caller reaches it.
    pub(crate) fn client(&self, context: Context) -> ZoneClient {
        ZoneClient::new(Arc::clone(&self.dispatcher), context)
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
