//! A whole node, started as a library.

use std::path::Path;

use nexus_client::{Client, ReadOptions, WriteOptions};
use nexus_kernel::Result;
use nexus_node::{Config, DataFolder, Node, RunningNode};

pub async fn embedded(data: &Path) -> Result<()> {
    assert!(Config::with([("no_such_setting", "1")]).is_err());
    let config = Config::with([("data", data.to_str().expect("it is UTF-8")), ("listen", "127.0.0.1:0")])?;
    Node::check(&config)?;

    let node: RunningNode = Node::start(config).await?;
    assert!(node.address().ip().is_loopback() && node.fingerprint().is_none() && node.mounted_at().is_none());
    let client = Client::connect(&node.url(), &node.admin_key().expect("the folder is new").secret).await?;
    client.write("/hello.txt", "hello".into(), WriteOptions::default()).await?;
    assert_eq!(client.read("/hello.txt", ReadOptions::default()).await?.bytes, "hello");
    drop(client);
    node.shutdown().await?;

    assert!(!DataFolder::is_of_member(data));
    assert!(DataFolder::open(data)?.path().is_dir());
    Ok(())
}
