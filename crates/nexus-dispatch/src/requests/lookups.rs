//! Internal read-only requests about globs, file versions and snapshots.

use futures::TryStreamExt;
use futures::future::BoxFuture;
use nexus_api::{
    At, LineageDirection, LineageEntry, ListVersions, Snapshot, TraceLineage, Version, ask,
};
use nexus_client::{Client, SnapshotQuery};
use nexus_kernel::{Error, Result};

use super::requests;
use crate::Request;

requests! {
    FindMissingGlobBase => Option<String>: "find_missing_glob_base", Read [Below(path) at(at), replica; Stays];
}

requests! { forwarded:
    GetNumberedSnapshot => Snapshot: "get_numbered_snapshot", Read [Path(path); Crosses];
    ListVersionSources => Vec<(Version, Option<LineageEntry>)>: "version_sources", Read [Path(path), replica; Crosses];
}

/// Returns the directory that every match of a glob would be in, if that directory does not exist.
pub struct FindMissingGlobBase {
    /// The glob.
    pub pattern: String,
    /// The directory that the glob is relative to.
    pub path: String,
    /// The state of the zone to read.
    pub at: At,
}

/// Lists versions of a file, newest first, each with its first recorded source.
#[derive(Clone)]
pub struct ListVersionSources {
    /// The path of the file.
    pub path: String,
    /// The maximum number of versions to return.
    pub limit: usize,
    /// Only list versions with a lower number.
    pub before: Option<u64>,
}

impl Request for ListVersionSources {
    /// gRPC has no such method, so the sources are taken from the file's lineage.
    fn send(self, client: Client) -> BoxFuture<'static, Result<Self::Answer>> {
        let Self {
            path,
            limit,
            before,
        } = self;
        let sources = ask!(TraceLineage {
            path: path.clone(),
            direction: Some(LineageDirection::Ancestors.as_str().to_owned()),
            depth: Some(1),
        });
        let versions = ask!(ListVersions {
            path,
            limit: Some(limit),
            before
        });
        Box::pin(async move {
            let versions = client.call(versions).await?;
            let sources = client.call(sources).await?.entries;
            let paired = versions.into_iter().map(|version| {
                let source = sources.iter().find(|it| it.revision == version.revision);
                (version, source.cloned())
            });
            Ok(paired.collect())
        })
    }
}

/// Finds a snapshot by its number.
#[derive(Clone)]
pub struct GetNumberedSnapshot {
    /// The path of the directory.
    pub path: String,
    /// The number among the snapshots of that directory.
    pub number: u64,
}

impl Request for GetNumberedSnapshot {
    /// gRPC has no such method, so the directory's snapshots are listed.
    fn send(self, client: Client) -> BoxFuture<'static, Result<Self::Answer>> {
        let Self { path, number } = self;
        Box::pin(async move {
            let directory = client.stat(&path, At::latest()).await?.ino;
            let mut all = client.snapshots(SnapshotQuery {
                path: Some(path.clone()),
                tag: None,
            });
            while let Some(snapshot) = all.try_next().await? {
                if (snapshot.directory, snapshot.number) == (directory, number) {
                    return Ok(snapshot);
                }
            }
            Err(Error::not_found(
                "the directory has no snapshot with this number; list its snapshots",
            )
            .with("path", path)
            .with("number", number))
        })
    }
}
