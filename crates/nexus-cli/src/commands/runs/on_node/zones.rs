//! The zones that store the fork of a run. Each counts its own revisions.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use nexus_api::path::is_within;
use nexus_api::{DiffTrees, ListMounts, ask};
use nexus_client::{Client, Kind, Result, Revision};
use nexus_run::Fork;

/// A revision of each zone, by the path at which the fork enters it.
pub(crate) type Revisions = BTreeMap<String, Revision>;

/// Returns the revisions at which the fork was created, in the zones that the caller may see.
pub(super) async fn at_start(client: &Client, fork: &Fork) -> Result<Revisions> {
    let mut starts = Revisions::from([(fork.path.clone(), Revision(fork.revision))]);
    // The fork may itself be a mount point, which only its parent lists.
    let parent = &fork.path[..fork.path.rfind('/').unwrap_or(0).max(1)];
    let mut ahead = vec![parent.to_owned()];
    while let path @ Some(_) = ahead.pop() {
        let mut mounts = match client
            .call(ask!(ListMounts {
                path,
                unchecked: true
            }))
            .await
        {
            // The node is too old to have mounts.
            Err(error) if error.kind() == Kind::Unsupported => break,
            mounts => mounts?,
        };
        mounts.retain(|mount| is_within(&mount.path, &fork.path));
        for mount in mounts {
            let there = mount
                .via
                .iter()
                .fold(client.clone(), |it, point| it.through_mount(*point));
            let forks: Vec<_> = there.forks(None).try_collect().await?;
            if let Some(top) = forks.iter().find(|it| it.path == "/") {
                starts.insert(mount.path.clone(), top.revision);
                ahead.push(mount.path);
            }
        }
    }
    Ok(starts)
}

pub(super) async fn now(client: &Client, fork: &Fork) -> Result<Revisions> {
    let mut revisions = at_start(client, fork).await?;
    for (path, revision) in &mut revisions {
        *revision = client
            .call(ask!(DiffTrees { path: path.clone() }))
            .await?
            .to;
    }
    Ok(revisions)
}

/// Returns `path` and the zones below it, each with the revision of its zone.
pub(super) fn covering(revisions: &Revisions, path: &str) -> Revisions {
    let around = revisions.iter().rfind(|(top, _)| is_within(path, top));
    let around = around.or_else(|| revisions.first_key_value());
    let mut found = revisions.clone();
    found.retain(|top, _| is_within(top, path));
    found.extend(around.map(|(_, revision)| (path.to_owned(), *revision)));
    found
}
