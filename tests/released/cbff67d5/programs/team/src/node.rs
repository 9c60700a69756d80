//! Configures and starts nodes, and moves zones from one node to another.

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::TryStreamExt;
use nexus_api::{CreateZone, ImportZone, ask};
use nexus_client::{Client, ExportOptions};
use nexus_kernel::Result;
use nexus_node::{
    Config, ImportConfig, MemberConfig, Node, Probe, Probed, RawConfig, RunningNode, Sources, StoreConfig,
};

use crate::calls::{read, write};

pub fn in_memory(data: &Path) -> Result<Config> {
    let mut raw = RawConfig::load(Sources {
        file: None,
        environment: vec![("NEXUS_CLUSTER_ZONE_IDLE".into(), "45s".into())],
        flags: vec![("listen".into(), "127.0.0.1:0".into(), "--listen".into())],
    })?;
    raw.set("data", data.to_str().unwrap(), "the program")?;
    raw.set("record_store", "none", "the program")?;
    let mut config = Config::new(&raw)?;
    config.stores = StoreConfig { metastore: "memory:".parse().unwrap(), objects: "memory:".parse().unwrap() };
    let member: &MemberConfig = &config.member;
    assert_eq!(member.zone_idle, Duration::from_secs(45));
    assert!(member.follower_reads && member.address.is_none() && member.sites_address.is_none());
    assert!(!config.requires_cluster && !config.read_only && config.memory_bytes_max.is_none());
    Ok(config)
}

pub async fn start(config: Config) -> Result<(RunningNode, Client)> {
    let node = Node::start_in_turn(config, std::future::pending()).await?.expect("nothing stops the node");
    let client = Client::connect(&node.url(), &node.admin_key().expect("the node is new").secret).await?;
    Ok((node, client))
}

async fn export(client: &Client, archive: PathBuf) -> Result<ImportConfig> {
    let parts: Vec<_> = client.export_zone(ExportOptions { secrets: true }).await?.try_collect().await?;
    std::fs::write(&archive, parts.concat()).unwrap();
    Ok(ImportConfig { archive, anew: false })
}

/// Imports two zones into a new data folder with a SQLite metastore, and replaces one while that node runs.
pub async fn import(client: &Client, folder: &Path) -> Result<()> {
    client.call(ask!(CreateZone { name: "legal".into() })).await?;
    let legal = client.in_zone("legal")?;
    write(&legal, "/terms.md", "first").await?;

    let data = folder.join("imported");
    let config = Config::with([("data", data.to_str().unwrap()), ("listen", "127.0.0.1:0"), ("metastore", "sqlite:")])?;
    Node::import_zone(&config, &export(client, folder.join("root.archive")).await?, |_| {}).await?;
    Node::import_zone_as(&config, &export(&legal, folder.join("legal.archive")).await?, "legal", |_bytes: u64| {})
        .await?;
    let mut answered = Vec::new();
    for Probe { setting, store, outcome, .. } in Node::probe(&config).await? {
        match outcome? {
            Probed::Answered(_) => answered.push((setting, store.scheme().to_owned())),
            Probed::LeftAlone(reason) => assert!(!reason.is_empty()),
        }
    }
    assert!(answered.contains(&("metastore", "sqlite".to_owned())));
    let key = Node::make_admin_key(&config).await?;
    let node = Node::start(config).await?;
    let imported = Client::connect(&node.url(), &key.secret).await?;
    assert_eq!(read(&imported.in_zone("legal")?, "/terms.md").await?, "first");

    write(&legal, "/terms.md", "second").await?;
    let archive = legal.export_zone(ExportOptions { secrets: true }).await?;
    let report = imported.import_zone(ask!(ImportZone { name: "legal".into(), replace: true }), archive).await?;
    assert!(report.zone == "legal" && report.problems.is_empty());
    assert_eq!(read(&imported.in_zone("legal")?, "/terms.md").await?, "second");
    drop(imported);
    node.shutdown().await
}
