//! Types that have the same name in `nexus-api`, `nexus-fs`, `nexus-client` and `nexus-service-api`.
//! What the filesystem returns is converted, and compared with what the client returns.

use bytes::Bytes;
use nexus_api as api;
use nexus_client::{self as client, Client};
use nexus_fs::{self as fs, Session};
use nexus_kernel::{Durability, Result};

const PATH: &str = "/types/a.txt";

pub async fn conversions(session: &Session, client: &Client) -> Result<()> {
    let options = fs::WriteOptions { parents: true, ..fs::WriteOptions::default() };
    let changed: api::Changed = session.write(PATH, "one\n".into(), options).await?.into();
    let at = api::At::revision(changed.revision);
    assert_eq!(fs::At::try_from(&at)?, fs::At::Revision(changed.revision));

    let local: fs::Stat = session.stat(PATH, fs::At::Latest).await?;
    let (fs::Ino(ino), etag): (fs::Ino, Option<fs::Etag>) = (local.ino, local.etag.clone());
    let remote: client::Stat = client.stat(PATH, at).await?;
    assert_eq!((remote.ino, remote.etag.clone()), (ino, etag.map(|etag| etag.to_string())));
    assert_eq!(api::Stat::from(local), remote);

    let page: api::EntryPage = session.list("/types", fs::ListOptions::default()).await?.into();
    assert_eq!(page.entries[0].path, PATH);
    let versions: Vec<api::Version> = session.versions(PATH, 10, None).await?.into_iter().map(Into::into).collect();
    assert_eq!(Some(&versions[0].etag), remote.etag.as_ref());

    let log: fs::LogPage = session.log(fs::LogQuery { newest_first: true, ..fs::LogQuery::default() }).await?;
    let record = log.records.iter().find(|record| record.revision == changed.revision);
    let record = api::Record::from(record.expect("the write is logged").clone());
    assert!(record.changes.iter().any(|change: &api::Change| change.path == PATH));
    assert!(api::LogPage::from(log).records.contains(&record));

    let snapshot: fs::Snapshot = session.create_snapshot("/types", fs::NewSnapshot::default()).await?;
    let query = fs::SnapshotQuery { path: Some("/types".into()), tag: None, limit: 10, cursor: None };
    let page: api::SnapshotPage = session.snapshots(query).await?.into();
    assert_eq!(page.snapshots, [api::Snapshot::from(snapshot)]);

    let fence = api::Fence { token: 7, resource: String::from("deploy") };
    let parsed: nexus_service_api::Fence = fence.to_string().parse()?;
    assert_eq!(parsed, nexus_service_api::Fence { token: 7, resource: std::sync::Arc::from("deploy") });
    Ok(())
}

/// Options are written out in full, so each field must keep its name and type.
pub async fn options(session: &Session, client: &Client) -> Result<()> {
    let durability = Durability::default();
    let read: fs::FileBytes = session.read(PATH, fs::At::Latest).await?;
    let options = fs::WriteOptions {
        precondition: fs::Precondition::Etag(read.stat.etag.expect("a file has an etag")),
        durability,
        parents: false,
        mode: None,
        metadata: vec![("colour".to_owned(), Bytes::from("red"))],
        source: None,
    };
    session.write(PATH, "two\n".into(), options).await?;

    let options = client::ReadOptions { at: client::At::latest(), offset: 1, length: Some(2), version: None };
    let client::FileBytes { stat, bytes } = client.read(PATH, options).await?;
    assert_eq!(bytes, "wo");

    let limit: u32 = 5;
    let options = client::ListOptions { at: "latest".into(), recursive: true, details: true, limit, cursor: None };
    let remote = client.list("/types", options).await?.items;
    let limit: usize = 5;
    let options = fs::ListOptions { at: fs::At::Latest, recursive: true, details: true, limit, cursor: None };
    let local = session.list("/types", options).await?.entries;
    assert_eq!(local.into_iter().map(api::DirEntry::from).collect::<Vec<_>>(), remote);

    client.remove(PATH, client::RemoveOptions { recursive: false, if_match: stat.etag, durability }).await?;
    session.remove("/types", fs::RemoveOptions { recursive: true, if_match: None, durability }).await.map(drop)
}
