//! Forwards one client's requests from a follower to the leader, over a connection that is opened
//! on demand and uses the client's HTTP version.

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use futures::{StreamExt, stream};
use http::header::EXPECT;
use http::{StatusCode, Version};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::sync::{Mutex, watch};

use crate::protocol::Protocol;
use crate::read_barrier::{as_member, leader_lost};
use crate::request_class::RequestClass;
use crate::serve::STREAMS_MAX;
use crate::tls::Stream;

const PIPE_BYTES: usize = 128 << 10;
/// The flow-control window of one response. The connection's window has this much for every stream,
/// so that a stalled response cannot block the others.
const WINDOW_BYTES: u32 = 512 << 10;

pub(crate) struct Upstream {
    /// Hands the other end of a connection to the leader.
    pass_on: Box<dyn Fn(Box<dyn Stream>) + Send + Sync>,
    one: Mutex<Option<http1::SendRequest<Body>>>,
    two: Mutex<Option<http2::SendRequest<Body>>>,
}

impl Upstream {
    pub(crate) fn new(pass_on: impl Fn(Box<dyn Stream>) + Send + Sync + 'static) -> Self {
        Self {
            pass_on: Box::new(pass_on),
            one: Mutex::default(),
            two: Mutex::default(),
        }
    }

    pub(super) async fn forward(&self, request: Request, class: RequestClass) -> Response {
        let protocol = Protocol::of(request.uri().path());
        let answer = match request.version() {
            Version::HTTP_2 => self.forward_http2(request).await,
            _ => self.forward_http1(request).await,
        };
        match answer {
            Ok(answer) => answer.map(Body::new),
            Err(why) if class == RequestClass::Read => {
                as_member(protocol.refuse(leader_lost().because(why)))
            }
            Err(why) => as_member(protocol.refuse(leader_lost().because(why).outcome_unknown())),
        }
    }

    fn connect(&self) -> TokioIo<DuplexStream> {
        let (own, other) = duplex(PIPE_BYTES);
        (self.pass_on)(Box::new(other));
        TokioIo::new(own)
    }

    async fn forward_http1(&self, mut request: Request) -> hyper::Result<Response<Incoming>> {
        let mut open = self.one.lock().await;
        let is_ready = match &mut *open {
            Some(sender) => sender.ready().await.is_ok(),
            None => false,
        };
        let sender = match open.take().filter(|_| is_ready) {
            Some(sender) => sender,
            None => {
                let (sender, connection) = http1::handshake(self.connect()).await?;
                tokio::spawn(connection.with_upgrades());
                sender
            }
        };
        let client = hyper::upgrade::on(&mut request);
        if request.headers().contains_key(EXPECT)
            && request.version() == Version::HTTP_11
            && !request.body().is_end_stream()
        {
            hold_body_back(&mut request);
        }
        let mut answer = open.insert(sender).send_request(request).await?;
        if answer.status() == StatusCode::SWITCHING_PROTOCOLS {
            tokio::spawn(join(client, hyper::upgrade::on(&mut answer)));
        }
        Ok(answer)
    }

    async fn forward_http2(&self, request: Request) -> hyper::Result<Response<Incoming>> {
        let mut open = self.two.lock().await;
        let mut sender = match open.as_ref().filter(|sender| !sender.is_closed()) {
            Some(sender) => sender.clone(),
            None => {
                let (sender, connection) = http2::Builder::new(TokioExecutor::new())
                    .initial_stream_window_size(WINDOW_BYTES)
                    .initial_connection_window_size(WINDOW_BYTES * STREAMS_MAX)
                    .handshake(self.connect())
                    .await?;
                tokio::spawn(connection);
                open.insert(sender).clone()
            }
        };
        drop(open);
        let answer = sender.send_request(request).await;
        if answer.is_err() {
            // A leader that is stopping accepts no new requests on this connection, but keeps it
            // open for the requests in flight.
            self.two.lock().await.take();
        }
        answer
    }
}

/// Delays reading the request's body until the leader sends `100 Continue`. The first read of the
/// body is what sends `100 Continue` to the client.
fn hold_body_back(request: &mut Request) {
    let (asks, mut is_asked) = watch::channel(false);
    hyper::ext::on_informational(request, move |_| _ = asks.send_replace(true));
    let body = std::mem::take(request.body_mut()).into_data_stream();
    let held = async move {
        let is_asked = is_asked.wait_for(|is_asked| *is_asked).await.is_ok();
        match is_asked {
            true => body,
            // The leader responded without reading the body, and will close the connection.
            false => std::future::pending().await,
        }
    };
    *request.body_mut() = Body::from_stream(stream::once(held).flatten());
}

/// Connects the client's side and the leader's side of a WebSocket.
async fn join(client: OnUpgrade, leader: OnUpgrade) {
    if let Ok((client, leader)) = tokio::try_join!(client, leader) {
        // Each side detects an error when its connection closes.
        drop(copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(leader)).await);
    }
}
