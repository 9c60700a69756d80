//! An MCP server for the conformance suite. It serves the Nexus tools without authentication, plus
//! the fixtures that the suite calls by name. `cargo xtask conformance` runs the suite against it.
//!
//! The real MCP server handles every request that it supports. The fixtures, most of which are in
//! `fixtures.json`, cover features that Nexus does not use, such as sampling, and show that those
//! are served as the protocol specifies.

#![expect(clippy::print_stdout, reason = "the server prints its URL")]

use std::sync::Arc;

use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_fs::{Stores, Zone, ZoneConfig};
use nexus_mcp::{Profile, config, doors};
use nexus_service_api::{Context, SystemClock};
use nexus_services::authorizer::KeyAuthorizer;
use rmcp::transport::StreamableHttpService;
use rmcp::transport::streamable_http_server::session::local::LocalSessionManager;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

mod fixtures;
mod rounds;
mod server;

use server::{Changes, Server};

#[tokio::main]
async fn main() {
    let stores = Stores {
        metastore: Arc::new(MemoryMetastore::new()),
        objects: Arc::new(MemoryObjectStore::new(Arc::new(SystemClock))),
    };
    let authorizer = Arc::new(KeyAuthorizer::new("root"));
    let zone = Zone::open(stores, authorizer, ZoneConfig::default()).await;
    let doors = doors(
        zone.expect("an in-memory zone should open"),
        Profile::Files,
        None,
    );
    let changes = Changes::new(16);
    let server = move || Ok(Server::new(doors()?, changes.clone()));
    // A real node needs no list of allowed hosts, because it rejects requests without a key.
    let config = config(CancellationToken::new()).with_allowed_hosts(["localhost", "127.0.0.1"]);
    let service =
        StreamableHttpService::new(server, Arc::new(LocalSessionManager::default()), config);
    let router = axum::Router::new()
        .route_service("/mcp", service)
        .layer(from_fn(as_system));
    let listener = TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port is free");
    println!("http://{}/mcp", listener.local_addr().expect("it listens"));
    axum::serve(listener, router)
        .await
        .expect("it serves until it is killed");
}

async fn as_system(mut request: Request, next: Next) -> axum::response::Response {
    request.extensions_mut().insert(Context::system());
    next.run(request).await
}
