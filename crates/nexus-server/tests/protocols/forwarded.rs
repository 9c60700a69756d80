//! Tests a server that has no zone of its own, and forwards every operation over gRPC to a second
//! server that has the zone.

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use nexus_dispatch::{Client, Remote};
use nexus_kernel::Result;
use nexus_server::{Limits, Services};
use nexus_service_api::{
    Context, CreatedKey, KeyInfo, KeyPage, KeyService, KeyUpdate, NewKey, Principal, SystemClock,
};
use nexus_services::authorizer::KeyAuthorizer;
use nexus_services::identity::Keys;

use crate::support;

#[allow(
    clippy::duplicate_mod,
    reason = "the same tests run against this server"
)]
#[path = "mcp.rs"]
mod mcp;
mod remote;

/// A pair of servers. The URL is that of the forwarding server; the zone and the keys are those of
/// the second server.
struct Server {
    front: support::Server,
    _owner: support::Server,
}

impl Server {
    async fn start() -> Self {
        Self::with_limits(Limits::default()).await
    }

    async fn with_limits(limits: Limits) -> Self {
        Self::with_services(limits, Services::default()).await
    }

    async fn with_services(limits: Limits, services: Services) -> Self {
        let owner = support::Server::with_services(limits, services).await;
        let callers = Arc::new(Callers {
            url: owner.url.clone(),
            keys: owner.keys.clone(),
            clients: Mutex::default(),
        });
        // This zone stays empty, so a tool that went around the dispatcher would fail its tests.
        let (mut app, ..) = support::app(Arc::new(KeyAuthorizer::new("root")), limits).await;
        app.keys = callers.clone();
        let connect = move |caller: &Context| {
            Ok(callers.clients.lock().unwrap()[&caller.principal.key_id].clone())
        };
        let mut services = Services::default();
        services.remote = Some(Arc::new(Remote::new(Arc::new(SystemClock), connect)));
        let (keys, admin) = (owner.keys.clone(), owner.admin.clone());
        let mut front = support::Server::serving(app, services, keys, admin).await;
        front.zone = owner.zone.clone();
        Self {
            front,
            _owner: owner,
        }
    }
}

impl Deref for Server {
    type Target = support::Server;

    fn deref(&self) -> &support::Server {
        &self.front
    }
}

/// Authenticates callers by the keys of the second server, and connects to it with each caller's own key.
struct Callers {
    url: String,
    keys: Keys,
    /// By the id of the key.
    clients: Mutex<HashMap<Option<String>, Client>>,
}

#[async_trait]
impl KeyService for Callers {
    async fn authenticate(&self, secret: &str) -> Result<Principal> {
        let caller = self.keys.authenticate(secret).await?;
        if !self.clients.lock().unwrap().contains_key(&caller.key_id) {
            let client = Client::connect(&self.url, secret).await?;
            let mut clients = self.clients.lock().unwrap();
            clients.insert(caller.key_id.clone(), client);
        }
        Ok(caller)
    }

    async fn create(&self, _: &Context, _: NewKey) -> Result<CreatedKey> {
        unreachable!("operations on keys are forwarded")
    }

    async fn list(&self, _: &Context, _: usize, _: Option<&str>) -> Result<KeyPage> {
        unreachable!("operations on keys are forwarded")
    }

    async fn get(&self, _: &Context, _: &str) -> Result<KeyInfo> {
        unreachable!("operations on keys are forwarded")
    }

    async fn revoke(&self, _: &Context, _: &str) -> Result<KeyInfo> {
        unreachable!("operations on keys are forwarded")
    }

    async fn update(&self, _: &Context, _: &str, _: KeyUpdate) -> Result<KeyInfo> {
        unreachable!("operations on keys are forwarded")
    }
}
