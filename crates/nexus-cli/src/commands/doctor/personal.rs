//! Finds personal memories and trajectories that other people can read, as earlier versions created them.

use std::collections::BTreeSet;

use futures::TryStreamExt;
use nexus_api::{
    DirEntry, FileKind, GetSharing, ListMemoryDirectories, PrincipalKind, Role, Sharing, ask,
    personal,
};
use nexus_client::{Client, Kind, ListOptions, Result};

use super::{Check, Risk};
use crate::format::shell_word;

pub(super) async fn risks(client: &Client) -> Result<Vec<Risk>> {
    let mut risks = Vec::new();
    for root in roots(client).await? {
        for parent in [personal::USERS, personal::AGENTS] {
            for entry in entries(client, &format!("{root}/{parent}")).await? {
                let owner = personal::owner(parent, entry.name());
                if let Some(owner) = owner.filter(|_| entry.kind == FileKind::Directory) {
                    risks.extend(open_directory(&sharing(client, entry.path).await?, owner));
                }
            }
        }
    }
    risks.extend(shared_trajectories(client).await?);
    Ok(risks)
}

/// The directories that have personal ones below them.
async fn roots(client: &Client) -> Result<BTreeSet<String>> {
    let mut homes = vec![String::new()];
    let keys: Vec<_> = client.keys().try_collect().await?;
    homes.extend(keys.into_iter().filter_map(|key| key.prefix));
    let below = |home: &String| {
        ["memories", "trajectories"].map(|name| format!("{}/{name}", home.trim_end_matches('/')))
    };
    let mut roots: BTreeSet<_> = homes.iter().flat_map(below).collect();
    match client.call(ListMemoryDirectories::default()).await {
        Ok(registered) => roots.extend(registered.directories.into_iter().map(|one| one.path)),
        // The node runs without memories.
        Err(error) if error.kind() == Kind::Unsupported => {}
        Err(error) => return Err(error),
    }
    Ok(roots)
}

/// Empty if there is no such directory.
async fn entries(client: &Client, path: &str) -> Result<Vec<DirEntry>> {
    let listed = client.list_all(path, ListOptions::default()).try_collect();
    match listed.await {
        Err(error) if matches!(error.kind(), Kind::NotFound | Kind::WrongType) => Ok(Vec::new()),
        listed => listed,
    }
}

async fn sharing(client: &Client, path: String) -> Result<Sharing> {
    client.call(ask!(GetSharing { path })).await
}

/// A directory that is restricted itself has only the roles that its owner chose. Any other inherits its readers.
fn open_directory(sharing: &Sharing, (kind, id): (PrincipalKind, String)) -> Option<Risk> {
    let owner = format!("{}:{id}", kind.as_str());
    let has_other_readers = sharing.restricted_at.is_none()
        || (sharing.grants.iter())
            .any(|grant| grant.role != Role::Denied && grant.subject != owner);
    if !has_other_readers || sharing.restricted_at.as_ref() == Some(&sharing.path) {
        return None;
    }
    let path = shell_word(&sharing.path);
    let role = match kind {
        PrincipalKind::User => Role::Owner,
        _ => Role::Editor,
    };
    let mut fix = format!("nexus restrict {path}");
    // Earlier versions named a directory after one delegation, whose key can be given no role.
    if kind == PrincipalKind::User || !id.contains('~') {
        let (owner, role) = (shell_word(&owner), role.as_str());
        fix += &format!(" && nexus share {path} --with {owner} --as {role}");
    }
    let problem = format!(
        "Others can read {}, the personal directory of {owner}.",
        sharing.path
    );
    Some(Check::Personal.risk(problem, fix))
}

/// Earlier versions kept everybody's trajectories side by side.
async fn shared_trajectories(client: &Client) -> Result<Option<Risk>> {
    const PATH: &str = "/trajectories";
    let entries = entries(client, PATH).await?;
    if !entries.iter().any(|entry| entry.path.ends_with(".jsonl")) {
        return Ok(None);
    }
    let is_open = sharing(client, PATH.into()).await?.restricted_at.is_none();
    Ok(is_open.then(|| {
        Check::Personal.risk(
            format!("Everybody can read the trajectories that lie directly in {PATH}."),
            format!("nexus restrict {PATH}"),
        )
    }))
}
