//! Finds personal memories and trajectories that other people can read. Earlier versions of Nexus
//! created them without restricting access.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt;
use nexus_api::{
    DirEntry, FileKind, GetSharing, ListMemoryDirectories, ReadLog, Role, Sharing, ask, personal,
};
use nexus_client::{Client, Kind, ListOptions, Result};

use super::{Check, Risk, Zone};
use crate::format::shell_word;

pub(super) async fn risks(zone: &Zone) -> Result<Vec<Risk>> {
    let (mut risks, client) = (Vec::new(), &zone.client);
    for root in roots(client).await? {
        for parent in [personal::USERS, personal::AGENTS] {
            for entry in entries(client, &format!("{root}/{parent}")).await? {
                let owner = personal::owner(parent, entry.name());
                if let Some((kind, id)) = owner.filter(|_| entry.kind == FileKind::Directory) {
                    let owner = format!("{}:{id}", kind.as_str());
                    risks.extend(open_directory(zone, entry.path, owner).await?);
                }
            }
        }
    }
    risks.extend(shared_trajectories(zone).await?);
    Ok(risks)
}

/// Returns the directories that can contain personal directories.
async fn roots(client: &Client) -> Result<BTreeSet<String>> {
    let mut homes = vec![String::new()];
    let keys: Vec<_> = client.keys().try_collect().await?;
    homes.extend(keys.into_iter().filter_map(|key| key.prefix));
    let below =
        |home: &String| ["memories", "trajectories"].map(|name| nexus_api::path::join(home, name));
    let mut roots: BTreeSet<_> = homes.iter().flat_map(below).collect();
    match client.call(ListMemoryDirectories::default()).await {
        Ok(registered) => roots.extend(registered.directories.into_iter().map(|one| one.path)),
        // Memories are disabled on this node.
        Err(error) if error.kind() == Kind::Unsupported => {}
        Err(error) => return Err(error),
    }
    Ok(roots)
}

/// Lists a directory. Returns an empty list if the directory does not exist.
async fn entries(client: &Client, path: &str) -> Result<Vec<DirEntry>> {
    let options = ListOptions {
        details: true,
        ..ListOptions::default()
    };
    let listed = client.list_all(path, options).try_collect();
    match listed.await {
        Err(error) if matches!(error.kind(), Kind::NotFound | Kind::WrongType) => Ok(Vec::new()),
        listed => listed,
    }
}

async fn sharing(client: &Client, path: String) -> Result<Sharing> {
    client.call(ask!(GetSharing { path })).await
}

/// Resolves a principal to the owner of its files. Earlier versions named a delegated agent
/// `NAME~KEY_ID`; for such a name, the log records on whose behalf the agent acted.
async fn person_behind(client: &Client, principal: String) -> Result<Option<String>> {
    if !(principal.starts_with("agent:") && principal.contains('~')) {
        return Ok(Some(principal));
    }
    let (actor, limit) = (Some(principal), Some(1));
    let client = client
        .clone()
        .noting_left_out(nexus_client::LeftOut::default());
    let mut first = client.call(ask!(ReadLog { actor, limit })).await?.records;
    Ok(first.pop().and_then(|record| record.on_behalf_of))
}

/// Reports a personal directory that inherits other readers from its parents. A directory that is
/// itself restricted is not reported, because its owner chose its roles.
async fn open_directory(zone: &Zone, path: String, owner: String) -> Result<Option<Risk>> {
    let sharing = sharing(&zone.client, path).await?;
    let has_other_readers = sharing.restricted_at.is_none()
        || (sharing.grants.iter())
            .any(|grant| grant.role != Role::Denied && grant.subject != owner);
    if !has_other_readers || sharing.restricted_at.as_ref() == Some(&sharing.path) {
        return Ok(None);
    }
    let problem = format!(
        "Others can read {} in the zone {}, the personal directory of {owner}.",
        sharing.path, zone.name
    );
    let (nexus, path) = (&zone.nexus, shell_word(&sharing.path));
    let fix = match person_behind(&zone.client, owner).await? {
        Some(owner) => {
            let role = if owner.starts_with("user:") {
                Role::Owner
            } else {
                Role::Editor
            };
            let (owner, role) = (shell_word(&owner), role.as_str());
            format!("{nexus} restrict {path} && {nexus} share {path} --with {owner} --as {role}")
        }
        None => format!(
            "{nexus} restrict {path}    # its delegator is unknown, so only administrators keep access"
        ),
    };
    Ok(Some(Check::Personal.risk(problem, fix)))
}

/// Reports trajectories that are directly in `/trajectories`, where earlier versions stored them
/// for all users. The fix moves each file to its creator's personal directory, and restricts
/// `/trajectories` so that others cannot read the old paths from the history.
async fn shared_trajectories(zone: &Zone) -> Result<Option<Risk>> {
    const PATH: &str = "/trajectories";
    let mut files = entries(&zone.client, PATH).await?;
    files.retain(|entry| entry.path.ends_with(".jsonl"));
    if files.is_empty()
        || sharing(&zone.client, PATH.into())
            .await?
            .restricted_at
            .is_some()
    {
        return Ok(None);
    }
    let mut by_maker = BTreeMap::<_, Vec<_>>::new();
    for file in files {
        let maker = file.stat.map(|stat| stat.owner).unwrap_or_default();
        by_maker
            .entry(maker)
            .or_default()
            .push(shell_word(&file.path));
    }
    let nexus = &zone.nexus;
    let mut fix = format!("{nexus} restrict {PATH}");
    for (maker, files) in by_maker {
        let person = person_behind(&zone.client, maker)
            .await?
            .unwrap_or_default();
        let (parent, id) = match person.split_once(':') {
            Some(("user", id)) => (personal::USERS, id),
            Some(("agent", id)) => (personal::AGENTS, id),
            _ => continue,
        };
        let directory = shell_word(&format!("{PATH}/{parent}/{}/", personal::name(id)));
        fix += &format!(
            " && {nexus} mkdir -p {directory} && {nexus} mv {} {directory}",
            files.join(" ")
        );
    }
    let problem = format!(
        "Everybody in the zone {} can read the trajectories that are stored directly in \
         {PATH}.",
        zone.name
    );
    Ok(Some(Check::Personal.risk(problem, fix)))
}
