//! Forwards one client's requests to another node, over a connection that is opened on demand and
//! uses the client's HTTP version.

use std::error::Error as _;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::response::Response;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use http::header::EXPECT;
use http::{StatusCode, Version};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::{TokioExecutor, TokioIo};
use nexus_kernel::{Error, Result};
use tokio::io::copy_bidirectional;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;

use crate::connection::STREAMS_MAX;
use crate::protocol::Protocol;
use crate::read_barrier::{as_member, leader_lost};
use crate::request_class::RequestClass;
use crate::tls::Stream;

/// An HTTP/1 connection that has been idle for longer is not reused, because the other node may be
/// just closing it.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// The flow-control window of one response. The connection's window has this much for every stream,
/// so that a stalled response cannot block the others.
const WINDOW_BYTES: u32 = 512 << 10;

type Connect = dyn Fn() -> BoxFuture<'static, Result<Box<dyn Stream>>> + Send + Sync;

/// A request that was not sent, and the reason.
pub(crate) type Unsent = Box<(Request, Error)>;
type Sent = Result<hyper::Result<Response<Incoming>>, Unsent>;

pub(crate) struct Upstream {
    connect: Box<Connect>,
    one: Mutex<Option<(http1::SendRequest<Body>, Instant)>>,
    two: Mutex<Option<http2::SendRequest<Body>>>,
}

impl Upstream {
    pub(crate) fn new(connect: Box<Connect>) -> Self {
        Self {
            connect,
            one: Mutex::default(),
            two: Mutex::default(),
        }
    }

    #[nexus_macros::compile_once]
    pub(crate) async fn forward(
        &self,
        request: Request,
        class: RequestClass,
    ) -> Result<Response, Unsent> {
        let protocol = Protocol::of_request(&request);
        let answer = match request.version() {
            Version::HTTP_2 => self.forward_http2(request).await?,
            _ => self.forward_http1(request).await?,
        };
        Ok(match answer {
            Ok(answer) => answer.map(Body::new),
            Err(why)
                if why
                    .source()
                    .is_some_and(<dyn std::error::Error>::is::<axum::Error>) =>
            {
                let error = Error::invalid("the request body was interrupted; send it again");
                protocol.refuse(error.because(why))
            }
            Err(why) if class == RequestClass::Read => as_member(protocol.refuse(lost(why))),
            Err(why) => as_member(protocol.refuse(lost(why).outcome_unknown())),
        })
    }

    async fn http1(
        &self,
        open: Option<(http1::SendRequest<Body>, Instant)>,
    ) -> Result<http1::SendRequest<Body>> {
        if let Some((mut sender, used)) = open
            && used.elapsed() < IDLE_MAX
            && sender.ready().await.is_ok()
        {
            return Ok(sender);
        }
        let (sender, connection) = http1::handshake(TokioIo::new((self.connect)().await?))
            .await
            .map_err(lost)?;
        tokio::spawn(connection.with_upgrades());
        Ok(sender)
    }

    async fn forward_http1(&self, mut request: Request) -> Sent {
        let mut open = self.one.lock().await;
        let sender = match self.http1(open.take()).await {
            Ok(sender) => &mut open.insert((sender, Instant::now())).0,
            Err(why) => return Err(Box::new((request, why))),
        };
        let client = request.extensions().get::<OnUpgrade>().cloned();
        if request.headers().contains_key(EXPECT)
            && request.version() == Version::HTTP_11
            && !request.body().is_end_stream()
        {
            // Its body now depends on this connection, so it cannot be sent elsewhere.
            hold_body_back(&mut request);
            return Ok(sender.send_request(request).await);
        }
        let mut answer = unless_unsent(sender.try_send_request(request).await)?;
        if let (Ok(answer), Some(client)) = (&mut answer, client)
            && answer.status() == StatusCode::SWITCHING_PROTOCOLS
        {
            tokio::spawn(join(client, hyper::upgrade::on(answer)));
        }
        Ok(answer)
    }

    async fn http2(&self) -> Result<http2::SendRequest<Body>> {
        let asked = Instant::now();
        let mut open = self.two.lock().await;
        if let Some(sender) = open.as_ref().filter(|sender| !sender.is_closed()) {
            return Ok(sender.clone());
        }
        // Requests that waited for a slow attempt to fail must not each repeat it.
        if asked.elapsed() > Duration::from_secs(1) {
            return Err(leader_lost());
        }
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            // h2 counts the late frames of cancelled requests over the connection's whole life.
            .max_local_error_reset_streams(None)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES * STREAMS_MAX)
            .handshake(TokioIo::new((self.connect)().await?))
            .await
            .map_err(lost)?;
        tokio::spawn(connection);
        Ok(open.insert(sender).clone())
    }

    async fn forward_http2(&self, request: Request) -> Sent {
        let answer = match self.http2().await {
            Ok(mut sender) => sender.try_send_request(request).await,
            Err(why) => return Err(Box::new((request, why))),
        };
        if answer.is_err() {
            // A leader that is stopping accepts no new requests on this connection, but keeps it
            // open for the requests in flight.
            self.two.lock().await.take();
        }
        unless_unsent(answer)
    }
}

fn lost(why: hyper::Error) -> Error {
    leader_lost().because(why)
}

fn unless_unsent(answer: Result<Response<Incoming>, TrySendError<Request>>) -> Sent {
    match answer.map_err(|mut failed| (failed.take_message(), failed.into_error())) {
        Err((Some(request), why)) => Err(Box::new((request, lost(why)))),
        answer => Ok(answer.map_err(|(_, why)| why)),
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
