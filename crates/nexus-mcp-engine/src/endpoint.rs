//! Serves one tool profile over HTTP, and limits the number of MCP connections by evicting old
//! ones.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full};
use nexus_dispatch::Dispatcher;
use nexus_resources::Tenant;
use nexus_service_api::Context;
use parking_lot::Mutex;
use rmcp::transport::streamable_http_server::session::local::LocalSessionManager;
use rmcp::transport::streamable_http_server::session::{SessionId, SessionManager};
use tokio_util::sync::CancellationToken;

use crate::fair_map::{self, FairMap};
use crate::handler::Handler;
use crate::{Operations, Profile, SESSIONS_MAX, Service, config, session_manager};

pub(crate) const SESSION: &str = "mcp-session-id";

/// An MCP endpoint that never refuses a new MCP connection.
/// Many clients never close their connections, so above [`SESSIONS_MAX`] the key with the most
/// connections loses its least recently used one.
#[derive(Clone)]
pub struct Endpoint {
    service: Service,
    manager: Arc<LocalSessionManager>,
    sessions: Arc<Mutex<FairMap<SessionId, ()>>>,
}

impl Endpoint {
    /// Creates an endpoint that sends the tools' requests to `dispatcher`.
    #[must_use]
    pub fn with_dispatcher(
        dispatcher: Arc<dyn Dispatcher>,
        profile: Profile,
        operations: Option<Arc<dyn Operations>>,
        closing: CancellationToken,
    ) -> Self {
        let manager = session_manager();
        let factory = Handler::factory(dispatcher, profile, operations, usize::MAX);
        Self {
            service: Service::new(factory, Arc::clone(&manager), config(closing)),
            manager,
            sessions: Arc::default(),
        }
    }

    /// Handles an HTTP request, which must have the caller's [`Context`] among its extensions.
    pub async fn handle(
        &self,
        mut request: Request<Full<Bytes>>,
    ) -> Response<BoxBody<Bytes, Infallible>> {
        // The handler runs in a task of its own.
        request.extensions_mut().insert(Tenant::current());
        let owner = request.extensions().get::<Context>().map(fair_map::owner);
        let ends_session = request.method() == Method::DELETE;
        let mut busy = session_id(request.headers()).and_then(|id| self.sessions.lock().get(&id));
        let mut response = self.service.handle(request).await;
        if let (None, Some(id)) = (&busy, session_id(response.headers())) {
            busy = Some(self.sessions.lock().insert(id, owner.unwrap_or_default()));
            self.evict().await;
        }
        // Version 1 of the official Python client warns unless this is 200 or 204.
        if ends_session && response.status() == StatusCode::ACCEPTED {
            *response.status_mut() = StatusCode::NO_CONTENT;
        }
        // The MCP connection counts as busy for as long as the response is streaming.
        response.map(|body| {
            let holding = body.map_err(move |error| {
                let _held = &busy;
                error
            });
            holding.boxed()
        })
    }

    async fn evict(&self) {
        // Each MCP connection takes about 120 KiB, and every zone has endpoints of its own.
        let most = match nexus_resources::memory::is_under_pressure() {
            true => SESSIONS_MAX / 10,
            false => SESSIONS_MAX,
        };
        let evicted: Vec<SessionId> = {
            let open = self.manager.sessions.read().await;
            let mut sessions = self.sessions.lock();
            if open.len().max(sessions.count()) <= most {
                return;
            }
            sessions.retain(|id| open.contains_key(id));
            // A client that disconnected during `initialize` has left an MCP connection without an
            // owner.
            for id in open.keys() {
                if !sessions.contains(id) {
                    sessions.insert(Arc::clone(id), String::new());
                }
            }
            std::iter::from_fn(|| sessions.evict(most)).collect()
        };
        for id in evicted {
            // The MCP connection is removed even if its worker cannot be notified.
            _ = self.manager.close_session(&id).await;
        }
    }
}

fn session_id(headers: &HeaderMap) -> Option<SessionId> {
    headers.get(SESSION)?.to_str().ok().map(SessionId::from)
}
