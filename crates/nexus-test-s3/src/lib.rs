//! An S3 server that runs inside a test's process. The `s3s` crate implements the protocol and its
//! signatures. The bucket is in memory and behaves as Amazon documents. This crate is internal to
//! Nexus.
#![expect(clippy::unwrap_used, reason = "a test may fail by panicking")]

use std::net::SocketAddr;
use std::sync::Arc;

use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

mod backend;
mod quirks;

pub use backend::Backend;
pub use quirks::Quirk;

/// The name of the server's only bucket.
pub const BUCKET: &str = "a-bucket";
pub const ACCESS_KEY: &str = "AKACCESSKEY";
pub const SECRET: &str = "a-secret-key";

/// A running S3 server. Dropping the value stops the server.
pub struct Server {
    pub address: SocketAddr,
    pub backend: Arc<Backend>,
    serving: JoinHandle<()>,
}

impl Server {
    pub async fn start() -> Self {
        Self::with(Backend::default()).await
    }

    pub async fn with(backend: Backend) -> Self {
        let backend = Arc::new(backend);
        let mut service = S3ServiceBuilder::new(backend::Shared(backend.clone()));
        service.set_auth(SimpleAuth::from_single(ACCESS_KEY, SECRET));
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        Self {
            address: listener.local_addr().unwrap(),
            backend,
            serving: tokio::spawn(serve(listener, service.build())),
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Answers whoever connects.
pub async fn serve(listener: TcpListener, service: S3Service) {
    while let Ok((socket, _)) = listener.accept().await {
        socket.set_nodelay(true).unwrap();
        let service = service.clone();
        tokio::spawn(async move {
            let serving = auto::Builder::new(TokioExecutor::new());
            // An error is a connection that its client has ended.
            let _ = serving
                .serve_connection(TokioIo::new(socket), service)
                .await;
        });
    }
}
