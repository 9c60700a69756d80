//! The accept loop: serves all protocols on a listener, with connection limits and graceful
//! shutdown.

use std::sync::Arc;

use axum::BoxError;
use futures::StreamExt;
use futures::future::{Either, ok};
use futures::stream::{self, BoxStream};
use hyper_util::rt::TokioExecutor;
use hyper_util::server::conn::auto::Builder;
use hyper_util::server::graceful::{GracefulShutdown, Watcher};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::connection::{accept, builder, client_io};
use crate::front::dispatch;
use crate::protocol::Protocol;
use crate::repolling::repolling;
use crate::request_body::complete_or_failing;
use crate::shared::{Shared, node_of};
use crate::tls;
use crate::{App, Services};

/// Serves `app` on `listener` until `shutdown` completes. It then stops accepting connections, ends
/// open-ended streams, and returns when the requests in flight have finished. Drop the future to
/// abort those requests too.
///
/// A failed connection is logged, and does not affect other connections.
pub async fn serve(listener: TcpListener, app: App, shutdown: impl Future<Output = ()>) {
    serve_with(listener, app, Services::default(), shutdown).await;
}

/// Like [`serve`], with additional services.
pub async fn serve_with(
    listener: TcpListener,
    app: App,
    services: Services,
    shutdown: impl Future<Output = ()>,
) {
    let accepted = stream::unfold(listener, async |listener| {
        Some((
            IncomingConnection::Accepted(accept(&listener).await),
            listener,
        ))
    });
    serve_all(accepted.boxed(), app, services, shutdown).await;
}

pub(crate) enum IncomingConnection {
    Accepted(TcpStream),
    Relayed(Box<dyn tls::Stream>),
}

pub(crate) async fn serve_all(
    mut arriving: BoxStream<'static, IncomingConnection>,
    app: App,
    services: Services,
    shutdown: impl Future<Output = ()>,
) {
    let closing = app.closing.clone();
    let builder = node_of(&app).sync_scope(|| builder(app.limits.silence_max));
    let permits = Arc::new(Semaphore::new(app.limits.connections_max));
    let shared = Shared::new(app, services);
    let port = Arc::new(Port {
        root: shared.clone(),
        builder: builder.clone(),
    });
    let connections = GracefulShutdown::new();
    let cut_off = CancellationToken::new();
    let _when_dropped = cut_off.clone().drop_guard();
    shared.start(cut_off.clone());
    let forwarded =
        crate::replicas::serve(Clone::clone(&shared.common), shared.replicas(), builder);
    tokio::spawn(cut_off.clone().run_until_cancelled_owned(forwarded));
    tokio::pin!(shutdown);
    loop {
        let accepted = async {
            let permit = Arc::clone(&permits).acquire_owned().await;
            (
                permit.expect("the semaphore is never closed"),
                arriving.next().await,
            )
        };
        let (permit, stream) = tokio::select! {
            accepted = accepted => accepted,
            () = &mut shutdown => break,
        };
        let Some(stream) = stream else { break };
        let connection = repolling(Arc::clone(&port).serve(stream, connections.watcher()));
        let cut_off = cut_off.clone();
        tokio::spawn(async move {
            if let Some(Err(error)) = cut_off.run_until_cancelled(connection).await {
                tracing::debug!(error, "a connection failed");
            }
            drop(permit);
        });
    }
    drop(arriving);
    closing.cancel();
    connections.shutdown().await;
    shared.stop().await;
}

/// The state shared by all connections.
struct Port {
    root: Shared,
    builder: Builder<TokioExecutor>,
}

impl Port {
    #[nexus_macros::compile_once]
    async fn serve(
        self: Arc<Self>,
        stream: IncomingConnection,
        watcher: Watcher,
    ) -> Result<(), BoxError> {
        let (app, tls) = (&self.root.app, self.root.services.tls.as_ref());
        let (stream, is_refused) = match stream {
            IncomingConnection::Accepted(stream) => tokio::select! {
                biased;
                opened = tokio::time::timeout(app.limits.silence_max, tls::open(tls, stream)) => opened??,
                () = app.closing.cancelled() => return Ok(()),
            },
            IncomingConnection::Relayed(stream) => (stream, false),
        };
        let root = self.root.clone();
        let service = tower::service_fn(move |request: http::Request<_>| match is_refused {
            true => Either::Left(ok(Protocol::of_request(&request).refuse(tls::required()))),
            false => Either::Right(dispatch(root.clone(), complete_or_failing(request), None)),
        });
        let stream = client_io(stream, app.limits.silence_max);
        let service = TowerToHyperService::new(service);
        let connection = self.builder.serve_connection_with_upgrades(stream, service);
        watcher.watch(connection.into_owned()).await
    }
}
