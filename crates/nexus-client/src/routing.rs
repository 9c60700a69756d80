//! Sends each zone's calls directly to its leader, if the client's URL lists that node.
//!
//! Every member serves or forwards every call, so a wrong route costs only one more hop.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, Either};
use http::{HeaderMap, HeaderValue, Request, Response, Uri};
use nexus_api::{LEADER_HEADER, NODE_HEADER, STALE_HEADER, VIA_HEADER};
use nexus_kernel::{Error, Result};
use tokio::time::{Instant, sleep, timeout};
use tonic::body::Body;
use tonic::transport::channel::ResponseFuture;
use tonic::transport::{self, Channel};
use tonic::{Code, Status};
use tower::{Service, ServiceExt};

use crate::connection::{AUTHORIZATION, CONNECT_TIMEOUT, ZONE};
use crate::dialing::Dialer;

/// The maximum number of zones, and of leaders' ids, that a client remembers.
const REMEMBERED_MAX: usize = 16_384;
/// The delay before a probe, which spares a short-lived client the further connections.
const PROBE_DELAY: Duration = Duration::from_millis(100);
/// The bounds of the growing pause between probes of a node that does not state its id.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

type Answer = Result<Response<Body>, transport::Error>;

/// The connections of a client.
#[derive(Clone, Debug)]
pub(crate) struct Transport {
    /// The connection for calls that have no route. It fails over between the listed nodes.
    main: Channel,
    router: Option<Arc<Router>>,
}

impl Transport {
    /// Creates a transport that sends every call on one connection.
    pub(crate) fn single(main: Channel) -> Self {
        Self { main, router: None }
    }

    /// Creates a transport that learns routes if the dialer has several nodes.
    pub(crate) fn routed(main: Channel, dialer: Arc<Dialer>) -> Self {
        let router = (dialer.node_count() > 1).then(|| Arc::new(Router::new(dialer)));
        Self { main, router }
    }

    pub(crate) fn unrouted(&self) -> Self {
        Self::single(self.main.clone())
    }
}

impl Service<Request<Body>> for Transport {
    type Response = Response<Body>;
    type Error = transport::Error;
    type Future = Either<ResponseFuture, BoxFuture<'static, Answer>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        match self.router {
            // The connection depends on the request, so the call itself waits for it.
            Some(_) => Poll::Ready(Ok(())),
            None => self.main.poll_ready(context),
        }
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match self.router.clone() {
            Some(router) => Either::Right(Box::pin(router.send(self.main.clone(), request))),
            None => Either::Left(self.main.call(request)),
        }
    }
}

/// A connection to the member with a known id.
#[derive(Clone)]
struct Link {
    id: HeaderValue,
    channel: Channel,
}

/// What is known about one of the listed URLs.
struct Node {
    link: Option<Link>,
    is_being_probed: bool,
    next_probe: Instant,
    pause: Duration,
}

struct Routes {
    /// The id of each zone's leader, by the hash of the headers that select the zone.
    leaders: HashMap<u64, HeaderValue>,
    /// The ids for which all nodes have been probed.
    sought: HashSet<HeaderValue>,
    /// The nodes, in the order of the URL.
    nodes: Vec<Node>,
}

impl Routes {
    fn link_to(&self, id: &HeaderValue) -> Option<&Link> {
        let mut links = self.nodes.iter().filter_map(|node| node.link.as_ref());
        links.find(|link| link.id == id)
    }

    fn disconnect(&mut self, id: &HeaderValue) {
        for node in &mut self.nodes {
            node.link.take_if(|link| link.id == id);
        }
    }
}

struct Router {
    dialer: Arc<Dialer>,
    hasher: RandomState,
    routes: Mutex<Routes>,
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Router")
    }
}

impl Router {
    fn new(dialer: Arc<Dialer>) -> Self {
        let unknown = |_| Node {
            link: None,
            is_being_probed: false,
            next_probe: Instant::now(),
            pause: FIRST_PAUSE,
        };
        let routes = Routes {
            leaders: HashMap::new(),
            sought: HashSet::new(),
            nodes: (0..dialer.node_count()).map(unknown).collect(),
        };
        Self {
            dialer,
            hasher: RandomState::new(),
            routes: Mutex::new(routes),
        }
    }

    fn routes(&self) -> MutexGuard<'_, Routes> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn route(&self, zone: u64) -> Option<Link> {
        let routes = self.routes();
        routes.link_to(routes.leaders.get(&zone)?).cloned()
    }

    async fn send(self: Arc<Self>, main: Channel, request: Request<Body>) -> Answer {
        if request.headers().contains_key(STALE_HEADER) {
            return main.oneshot(request).await;
        }
        let selectors = [AUTHORIZATION, ZONE, VIA_HEADER].map(|name| request.headers().get(name));
        let zone = self.hasher.hash_one(selectors);
        let (expected, channel) = self.route(zone).map(|it| (it.id, it.channel)).unzip();
        let answer = channel.unwrap_or(main).oneshot(request).await;

        let headers = answer.as_ref().ok().map(Response::headers);
        let reached = headers.and_then(|headers| headers.get(NODE_HEADER));
        let lost = expected.filter(|id| reached != Some(id));
        if let Some(id) = &lost {
            self.routes().disconnect(id);
        }
        if lost.is_some() || headers.is_none_or(is_unavailable) {
            self.routes().leaders.remove(&zone);
        } else if let Some(leader) = headers.and_then(|headers| headers.get(LEADER_HEADER)) {
            self.learn(zone, leader);
        }
        answer
    }

    /// Records a zone's leader, and starts to look for it if there is no connection to it.
    fn learn(self: &Arc<Self>, zone: u64, leader: &HeaderValue) {
        let leader = detached(leader);
        let mut routes = self.routes();
        if routes.leaders.len().max(routes.sought.len()) >= REMEMBERED_MAX {
            routes.leaders.clear();
            routes.sought.clear();
        }
        routes.leaders.insert(zone, leader.clone());
        if routes.link_to(&leader).is_some() {
            return;
        }
        // A new member may have taken over the URL of a known one.
        let is_new = routes.sought.insert(leader);
        for (index, node) in routes.nodes.iter_mut().enumerate() {
            let is_due = node.link.is_none() && Instant::now() >= node.next_probe;
            if (is_new || is_due) && !node.is_being_probed {
                node.is_being_probed = true;
                tokio::spawn(Self::probe(Arc::downgrade(self), index));
            }
        }
    }

    async fn probe(router: Weak<Self>, index: usize) {
        sleep(PROBE_DELAY).await;
        let Some(router) = router.upgrade() else {
            return;
        };
        let link = router.identify(index).await.inspect_err(|error| {
            tracing::debug!(%error, index, "cannot call a listed node directly; calls are forwarded");
        });
        let node = &mut router.routes().nodes[index];
        node.link = link.ok();
        node.is_being_probed = false;
        if node.link.is_some() {
            node.pause = FIRST_PAUSE;
        }
        node.next_probe = Instant::now() + node.pause;
        node.pause = PAUSE_MAX.min(2 * node.pause);
    }

    /// Connects to a listed node and asks for its id. The request carries no API key.
    async fn identify(&self, index: usize) -> Result<Link> {
        let failed = || Error::unavailable("the node did not state its id");
        let channel = self.dialer.channel_to(index)?;
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = Uri::from_static("/health");
        let response = timeout(2 * CONNECT_TIMEOUT, channel.clone().oneshot(request))
            .await
            .map_err(|late| failed().because(late))?
            .map_err(|cause| failed().because(cause))?;
        let id = detached(response.headers().get(NODE_HEADER).ok_or_else(failed)?);
        Ok(Link { id, channel })
    }
}

/// Copies a header value, which would otherwise keep the connection's read buffer allocated.
fn detached(value: &HeaderValue) -> HeaderValue {
    HeaderValue::from_bytes(value.as_bytes()).expect("the bytes are those of a header value")
}

fn is_unavailable(headers: &HeaderMap) -> bool {
    let code = headers.get(Status::GRPC_STATUS);
    code.is_some_and(|code| Code::from_bytes(code.as_bytes()) == Code::Unavailable)
}
