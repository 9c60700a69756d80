//! An HTTP proxy that injects network faults.
//!
//! The network between a driver and its store can lose or truncate both requests and responses. To
//! simulate that, a test puts a [`FaultyLink`] in front of the server and chooses a [`Fault`] for
//! each request.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http::{HeaderValue, Method, Request, Response, Uri, Version, header};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Empty, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinHandle, JoinSet};

type Body = BoxBody<Bytes, io::Error>;
type Choose = Box<dyn FnMut(&ProxiedRequest) -> Fault + Send>;

/// The fault to inject into one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The request is forwarded normally.
    None,
    /// The request is forwarded after this delay.
    Delayed(Duration),
    /// The proxy responds with this status and does not forward the request.
    Refused {
        /// The HTTP status code.
        status: u16,
        /// The value of the `Retry-After` header, in seconds.
        retry_after: Option<u32>,
    },
    /// The proxy closes the connection and does not forward the request.
    Lost,
    /// The server receives the headers and half of the request body, and then the connection
    /// closes.
    HalfAsked,
    /// The server handles the request, but the connection closes before the client gets the
    /// response.
    AnswerLost,
    /// The server handles the request, but the connection closes halfway through the response body.
    HalfAnswered,
    /// The server receives the request twice in a row. The client gets the second response.
    Twice,
    /// The request hangs: the proxy does not forward it, respond to it or close the connection.
    Unanswered,
}

/// The details of a request from which a test chooses a fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxiedRequest {
    /// The HTTP method.
    pub method: Method,
    /// The request URI.
    pub uri: Uri,
    /// The number of requests that the proxy received before this one.
    pub before: usize,
}

#[doc(hidden)]
pub use ProxiedRequest as Asked;

/// A proxy that listens on a free loopback port, forwards requests to a server and injects faults.
/// It supports HTTP/1 and HTTP/2 without TLS. Dropping the proxy stops it and closes all its
/// connections.
pub struct FaultyLink {
    address: SocketAddr,
    state: Arc<State>,
    listening: JoinHandle<()>,
}

struct State {
    server: SocketAddr,
    asked: AtomicUsize,
    choose: Mutex<Choose>,
}

impl FaultyLink {
    /// Starts a proxy for the server at `server`. It initially injects no faults.
    ///
    /// # Panics
    ///
    /// Panics if no loopback port is free.
    pub async fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await;
        let listener = listener.expect("a loopback port should be free");
        let address = listener
            .local_addr()
            .expect("a bound listener has an address");
        let state = Arc::new(State {
            server,
            asked: AtomicUsize::new(0),
            choose: Mutex::new(Box::new(|_| Fault::None)),
        });
        let listening = tokio::spawn(listen(listener, state.clone()));
        Self {
            address,
            state,
            listening,
        }
    }

    /// Returns the address on which the proxy listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the number of requests received so far.
    #[must_use]
    pub fn asked(&self) -> usize {
        self.state.asked.load(Ordering::Relaxed)
    }

    /// Sets the function that chooses the fault for each later request.
    pub fn choose(&self, choose: impl FnMut(&ProxiedRequest) -> Fault + Send + 'static) {
        *self.state.choose.lock() = Box::new(choose);
    }

    /// Injects `faults` into the next requests, one fault per request. Later requests are forwarded
    /// normally.
    pub fn next(&self, faults: impl IntoIterator<Item = Fault>) {
        let mut faults = faults.into_iter().collect::<Vec<_>>().into_iter();
        self.choose(move |_| faults.next().unwrap_or(Fault::None));
    }

    /// Injects a random element of `faults` into each request with a probability of `in_ten` in
    /// ten. `seed` determines the sequence.
    pub fn at_random(&self, seed: u64, in_ten: u32, faults: &'static [Fault]) {
        let mut random = StdRng::seed_from_u64(seed);
        self.choose(move |_| match random.random_ratio(in_ten, 10) {
            true => faults[random.random_range(0..faults.len())],
            false => Fault::None,
        });
    }

    /// Stops injecting faults.
    pub fn heal(&self) {
        self.next([]);
    }
}

impl Drop for FaultyLink {
    fn drop(&mut self) {
        self.listening.abort();
    }
}

async fn listen(listener: TcpListener, state: Arc<State>) {
    let mut connections = JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        let state = state.clone();
        connections.spawn(async move {
            // Without this, Nagle's algorithm adds 40 ms to a response that has several parts.
            let _ = socket.set_nodelay(true);
            let answer = service_fn(move |request| state.clone().answer(request));
            let serving = auto::Builder::new(TokioExecutor::new());
            // Errors are expected here, because faults close the connection on purpose.
            let _ = serving.serve_connection(TokioIo::new(socket), answer).await;
        });
        while connections.try_join_next().is_some() {}
    }
}

impl State {
    fn fault_of(&self, request: &Request<Incoming>) -> Fault {
        let mut choose = self.choose.lock();
        choose(&ProxiedRequest {
            method: request.method().clone(),
            uri: request.uri().clone(),
            before: self.asked.fetch_add(1, Ordering::Relaxed),
        })
    }

    /// Handles one request. Returning an error closes the connection.
    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> io::Result<Response<Body>> {
        match self.fault_of(&request) {
            Fault::None => self.pass(request.map(boxed)).await,
            Fault::Delayed(time) => {
                tokio::time::sleep(time).await;
                self.pass(request.map(boxed)).await
            }
            Fault::Refused {
                status,
                retry_after,
            } => Ok(refusal(status, retry_after)),
            Fault::Lost => Err(cut()),
            Fault::HalfAsked => {
                let (head, body) = request.into_parts();
                let half = half(body).await?;
                self.pass(Request::from_parts(head, half)).await?;
                Err(cut())
            }
            Fault::AnswerLost => {
                whole(self.pass(request.map(boxed)).await?.into_body()).await?;
                Err(cut())
            }
            Fault::HalfAnswered => {
                let (head, body) = self.pass(request.map(boxed)).await?.into_parts();
                Ok(Response::from_parts(head, half(body).await?))
            }
            Fault::Twice => {
                let (head, body) = request.into_parts();
                let body = whole(body).await?;
                let again = Request::from_parts(head.clone(), full(body.clone()));
                let first = self.pass(Request::from_parts(head, full(body))).await?;
                whole(first.into_body()).await?;
                self.pass(again).await
            }
            Fault::Unanswered => std::future::pending().await,
        }
    }

    /// Forwards the request on a new connection, so that cutting it does not affect other requests.
    async fn pass(&self, request: Request<Body>) -> io::Result<Response<Body>> {
        let socket = TcpStream::connect(self.server).await?;
        socket.set_nodelay(true)?;
        let socket = TokioIo::new(socket);
        let answer = if request.version() == Version::HTTP_2 {
            let shaken = http2::handshake(TokioExecutor::new(), socket).await;
            let (mut server, connection) = shaken.map_err(io::Error::other)?;
            tokio::spawn(connection);
            server.send_request(request).await
        } else {
            let shaken = http1::handshake(socket).await;
            let (mut server, connection) = shaken.map_err(io::Error::other)?;
            tokio::spawn(connection);
            server.send_request(request).await
        };
        Ok(answer.map_err(io::Error::other)?.map(boxed))
    }
}

fn refusal(status: u16, retry_after: Option<u32>) -> Response<Body> {
    let nothing = Empty::new().map_err(|never| match never {}).boxed();
    let mut refusal = Response::new(nothing);
    *refusal.status_mut() = status
        .try_into()
        .expect("the test should choose a valid HTTP status");
    if let Some(seconds) = retry_after {
        let seconds = HeaderValue::from(seconds);
        refusal.headers_mut().insert(header::RETRY_AFTER, seconds);
    }
    refusal
}

fn boxed(body: Incoming) -> Body {
    body.map_err(io::Error::other).boxed()
}

fn full(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed()
}

async fn whole<B>(body: B) -> io::Result<Bytes>
where
    B: hyper::body::Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
{
    let whole = body.collect().await.map_err(io::Error::other)?;
    Ok(whole.to_bytes())
}

/// Returns a body that yields the first half of `body` and then an error. If `body` is empty, the
/// result yields only the error.
async fn half<B>(body: B) -> io::Result<Body>
where
    B: hyper::body::Body<Data = Bytes, Error: Into<Box<dyn std::error::Error + Send + Sync>>>,
{
    let mut bytes = whole(body).await?;
    bytes.truncate(bytes.len() / 2);
    let pieces = [Ok(Frame::data(bytes)), Err(cut())];
    Ok(BodyExt::boxed(StreamBody::new(stream::iter(pieces))))
}

fn cut() -> io::Error {
    io::Error::new(
        io::ErrorKind::ConnectionAborted,
        "an injected fault closed the connection",
    )
}

#[cfg(test)]
mod tests;
