//! A team's service that embeds nodes and zones, shares them with a partner, and hands tasks to agents.
//! It panics or returns an error if a result is not the expected one.
//!
//! It depends only on crates that are meant for users. It builds no response by literal, because a later release may
//! add fields to a response.

mod calls;
mod driver;
mod node;
mod search;
mod server;
mod signatures;
mod zone;

use nexus_kernel::Result;

#[tokio::main]
async fn main() -> Result<()> {
    let folder = tempfile::tempdir().unwrap();
    let (office, client) = node::start(node::in_memory(&folder.path().join("office"))?).await?;
    let (partner, partner_client) = node::start(node::in_memory(&folder.path().join("partner"))?).await?;
    node::import(&client, folder.path()).await?;
    calls::mounts(&client).await?;
    calls::undo_across_zones(&client).await?;
    calls::tasks(&client).await?;
    calls::peers(&client, &office.url(), &partner_client).await?;
    calls::sites(&client, &office.url(), &partner_client, &partner.url()).await?;
    drop((client, partner_client));
    partner.shutdown().await?;
    office.shutdown().await?;

    zone::history().await?;
    zone::merge().await?;
    zone::split().await?;
    zone::housekeeping().await?;
    zone::deferred_changes().await?;
    driver::attach().await?;
    search::rerank(&folder.path().join("index")).await?;
    server::behind_relay().await
}
