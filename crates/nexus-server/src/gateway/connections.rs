//! Accepts the connections of clients and of other members.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;

use axum::BoxError;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use hyper_util::service::TowerToHyperService;
use nexus_macros::compile_once;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::requests::Connection;
use super::{Gateway, Lane};
use crate::connection::{accept, client_io, refuse};
use crate::repolling::repolling;
use crate::request_body::complete_or_failing;
use crate::tls::{self, Stream, Tls};

/// One connection carries all of a member's own requests, so it has wider limits than a client's.
const MEMBER_STREAMS_MAX: u32 = 100_000;
const MEMBER_HEADERS_BYTES_MAX: u32 = 512 << 10;
const MEMBER_STREAM_WINDOW: u32 = 1 << 20;

impl Gateway {
    /// Serves until the member is closing, and then until the clients' requests have finished.
    /// Dropping the future aborts them.
    #[compile_once]
    pub async fn serve(self: Arc<Self>, listener: TcpListener, tls: Option<Tls>) {
        let _when_dropped = self.cut_off.clone().drop_guard();
        let from_sites = crate::replicas::serve(
            self.common.clone(),
            self.member.replicas.clone(),
            self.builder.clone(),
        );
        self.spawn(from_sites.map(Ok).boxed());
        // Forwarded connections count too, but are never refused: their own member has admitted them.
        let permits = Arc::new(Semaphore::new(self.limits.connections_max));
        let clients = async {
            while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
                let serving = Arc::clone(&self).serve_client(accept(&listener).await, tls.clone());
                self.spawn(serving.inspect(|_| drop(permit)).boxed());
            }
        };
        let members = async {
            let mut arriving = self.transport.connections();
            while let Some((lane, stream)) = arriving.next().await {
                let permit =
                    (lane == Lane::Clients).then(|| Arc::clone(&permits).try_acquire_owned());
                let serving = Arc::clone(&self).serve_connection(stream, Some(lane));
                self.spawn(serving.inspect(|_| drop(permit)).boxed());
            }
        };
        self.member
            .closing
            .run_until_cancelled(futures::future::join(clients, members))
            .await;
        drop(listener);
        drop(
            permits
                .acquire_many(self.limits.connections_max as u32)
                .await,
        );
    }

    pub(super) fn spawn(&self, serving: BoxFuture<'static, Result<(), BoxError>>) {
        let cut_off = self.cut_off.child_token();
        tokio::spawn(async move {
            if let Some(Err(error)) = cut_off.run_until_cancelled(repolling(serving)).await {
                tracing::debug!(error, "a connection failed");
            }
        });
    }

    async fn serve_client(
        self: Arc<Self>,
        stream: TcpStream,
        tls: Option<Tls>,
    ) -> Result<(), BoxError> {
        let silence_max = self.limits.silence_max;
        match timeout(silence_max, tls::open(tls.as_ref(), stream)).await?? {
            (stream, true) => refuse(stream, tls::required(), silence_max).await,
            (stream, false) => self.serve_connection(stream, None).await,
        }
    }

    /// `lane` is `None` for a client's own connection.
    #[compile_once]
    pub(super) async fn serve_connection(
        self: Arc<Self>,
        stream: Box<dyn Stream>,
        lane: Option<Lane>,
    ) -> Result<(), BoxError> {
        let mut builder = self.builder.clone();
        if lane == Some(Lane::Members) {
            builder
                .http2()
                .max_concurrent_streams(MEMBER_STREAMS_MAX)
                .max_local_error_reset_streams(None)
                .max_header_list_size(MEMBER_HEADERS_BYTES_MAX)
                .max_pending_accept_reset_streams(MEMBER_STREAMS_MAX as usize)
                .initial_stream_window_size(MEMBER_STREAM_WINDOW)
                .initial_connection_window_size(i32::MAX as u32);
        }
        let stream = client_io(stream, self.limits.silence_max);
        let connection = Arc::new(Connection::new(self, lane));
        let closes = connection.closes.clone();
        let service = tower::service_fn(move |request| {
            Arc::clone(&connection)
                .respond(complete_or_failing(request))
                .map(Ok::<_, Infallible>)
        });
        let mut serving =
            pin!(builder.serve_connection_with_upgrades(stream, TowerToHyperService::new(service)));
        tokio::select! {
            biased;
            ended = serving.as_mut() => return ended,
            // Other members take the end of their connection to mean that this one is gone.
            () = closes.cancelled(), if lane != Some(Lane::Members) => serving.as_mut().graceful_shutdown(),
        }
        serving.await
    }
}
