//! A service that puts its own server together from the crates, hosts several zones, and calls them.
//! It panics or returns an error if a result is not the expected one.

mod calls;
mod mcp;
mod node;
mod server;
mod types;
mod volumes;
mod zone;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use nexus_client::Client;
use nexus_fuse::LocalVolume;
use nexus_kernel::{Durability, Result};
use nexus_remote::RemoteVolume;
use nexus_service_api::{Context, SystemClock};

#[tokio::main]
async fn main() -> Result<()> {
    let folder = tempfile::tempdir().unwrap();
    let server = server::Server::start(folder.path()).await?;
    let client = Client::connect(&server.url, &server.root.admin_key).await?;
    let session = server.root.app.zone.session(Context::system());

    calls::descriptors();
    calls::files(&client).await?;
    calls::system_files(&client).await?;
    calls::jobs(&client).await?;
    calls::memories_and_workflows(&client).await?;
    calls::zones(&client, &server).await?;
    calls::sandboxes(&server).await?;
    calls::gate(&client, &server).await?;
    assert!(server.tracer.begun.load(Ordering::SeqCst) > 0);
    assert!(server.tracer.succeeded.load(Ordering::SeqCst) > 0);

    types::conversions(&session, &client).await?;
    types::options(&session, &client).await?;
    mcp::tools(server.root.app.zone.clone()).await?;

    volumes::exercise(Arc::new(LocalVolume::new(session)), "local").await?;
    let options = nexus_remote::Options {
        patience: std::time::Duration::from_secs(30),
        durability: Durability::default(),
        clock: Arc::new(SystemClock),
        request_id: "mount-1".into(),
    };
    volumes::exercise(Arc::new(RemoteVolume::start(client, options).await?), "remote").await?;
    server.stop().await?;

    server::with_tls().await?;
    zone::cache().await;
    node::embedded(&folder.path().join("node")).await
}
