//! The JSON-RPC methods for workspaces and their snapshots.

use std::time::Duration;

use nexus_api::{
    At, CreateSnapshot, DiffTrees, GetWorkspace, ListSnapshots, ListWorkspaces, MakeDirectory,
    MeasureUsage, RegisterWorkspace, Restore, Snapshot, Stat, TreeChangeKind, UndoKind,
    UnregisterWorkspace, Usage, Workspace, ask,
};
use nexus_dispatch::requests::GetNumberedSnapshot;
use nexus_kernel::{Kind, Result};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::call::{Call, NoParameters, OnlyPath, Outcome, Reply, if_found};
use crate::error::RpcError;
use crate::value::{TypedTime, as_text};

/// An upper bound on a registration's time to live. The filesystem would reject a longer one
/// anyway.
const TTL_SECONDS_MAX: f64 = 1e9;
/// The largest page size for a diff, which is used because each page compares the trees again.
const CHANGES_PAGE: usize = 10_000;

#[derive(Deserialize)]
pub(crate) struct Register {
    pub(crate) path: String,
    name: Option<String>,
    description: Option<String>,
    tags: Option<Vec<String>>,
    metadata: Option<Map<String, Value>>,
    session_id: Option<String>,
    ttl: Option<TimeDelta>,
}

/// A Python duration, such as `{"__type__": "timedelta", "seconds": 1.5}`.
#[derive(Deserialize)]
struct TimeDelta {
    #[serde(rename = "__type__")]
    kind: Option<String>,
    seconds: f64,
}

impl TimeDelta {
    fn millis(&self) -> Result<u64, RpcError> {
        let is_delta = self.kind.as_deref().is_none_or(|kind| kind == "timedelta");
        if is_delta && (0.0..TTL_SECONDS_MAX).contains(&self.seconds) {
            let nanos = Duration::from_secs_f64(self.seconds).as_nanos();
            return Ok(nanos.div_ceil(1_000_000) as u64);
        }
        Err(RpcError::bad_params(
            "ttl must be a timedelta of at least 0 and less than 1e9 seconds",
        ))
    }
}

pub(crate) async fn register(call: &Call, request: Register) -> Outcome {
    let metadata = request.metadata.unwrap_or_default().into_iter();
    let new = ask!(RegisterWorkspace {
        tags: request.tags.unwrap_or_default(),
        metadata: metadata.map(|(key, value)| (key, as_text(value))).collect(),
        session: request.session_id,
        ttl_ms: request.ttl.map(|ttl| ttl.millis()).transpose()?,
        ..request.{path, name, description}
    });
    let made = match call.run(new.clone()).await {
        // Python clients register a workspace before its directory exists.
        Err(error) if error.kind() == Kind::NotFound => {
            let mkdir = ask!(MakeDirectory {
                path: new.path.clone(),
                parents: true,
                exist_ok: true
            });
            call.run(mkdir).await?;
            call.run(new).await?
        }
        made => made?,
    };
    Reply::of(&workspace(&made))
}

pub(crate) async fn unregister(call: &Call, OnlyPath { path }: OnlyPath) -> Outcome {
    let ended = call.run(ask!(UnregisterWorkspace { path })).await;
    Reply::of(&if_found(ended)?.is_some())
}

pub(crate) async fn info(call: &Call, OnlyPath { path }: OnlyPath) -> Outcome {
    let registered = if_found(call.run(ask!(GetWorkspace { path })).await)?;
    Reply::of(&registered.as_ref().map(workspace))
}

pub(crate) async fn list(call: &Call, _: NoParameters) -> Outcome {
    let page_request = |cursor| ask!(ListWorkspaces { cursor });
    let all = call.all_pages(page_request, |page| (page.workspaces, page.next));
    Reply::of(&all.await?.iter().map(workspace).collect::<Vec<_>>())
}

fn workspace(workspace: &Workspace) -> Value {
    json!({
        "path": workspace.path,
        "name": workspace.name,
        "description": workspace.description,
        "tags": workspace.tags,
        "metadata": workspace.metadata,
        "session_id": workspace.session,
        "created_by": workspace.created_by,
        "created_at": TypedTime(workspace.created),
        "expires_at": workspace.expires.map(TypedTime),
    })
}

#[derive(Deserialize)]
pub(crate) struct MakeSnapshot {
    workspace_path: Option<String>,
    description: Option<String>,
    tags: Option<Vec<String>>,
}

pub(crate) async fn snapshot(call: &Call, request: MakeSnapshot) -> Outcome {
    let new = ask!(CreateSnapshot {
        path: named(request.workspace_path)?,
        description: request.description.unwrap_or_default(),
        tags: request.tags.unwrap_or_default()
    });
    Reply::of(&described(call, &call.run(new).await?).await?)
}

fn named(path: Option<String>) -> Result<String, RpcError> {
    path.ok_or_else(|| RpcError::bad_params("specify the directory as workspace_path"))
}

async fn numbered(call: &Call, path: &str, number: u64) -> Result<Snapshot> {
    let path = path.to_owned();
    call.run(GetNumberedSnapshot { path, number }).await
}

fn point(snapshot: &Snapshot) -> At {
    snapshot.name.as_str().into()
}

async fn usage(call: &Call, snapshot: &Snapshot) -> Result<Usage> {
    let (path, at) = (snapshot.path.clone(), point(snapshot));
    call.run(ask!(MeasureUsage { path, at })).await
}

async fn described(call: &Call, snapshot: &Snapshot) -> Result<Value> {
    let usage = usage(call, snapshot).await?;
    Ok(json!({
        "snapshot_id": snapshot.name,
        "snapshot_number": snapshot.number,
        // A snapshot is only a revision, and has no manifest.
        "manifest_hash": format!("r{}", snapshot.revision),
        "file_count": usage.files,
        "total_size_bytes": usage.bytes,
        "description": snapshot.description,
        "created_by": snapshot.actor,
        "tags": snapshot.tags,
        "created_at": TypedTime(snapshot.time),
    }))
}

#[derive(Deserialize)]
pub(crate) struct Log {
    workspace_path: Option<String>,
    limit: Option<usize>,
}

pub(crate) async fn log(call: &Call, request: Log) -> Outcome {
    let path = named(request.workspace_path)?;
    let limit = request.limit.unwrap_or(100);
    let page_request = |cursor| {
        ask!(ListSnapshots {
            path: Some(path.clone()),
            cursor
        })
    };
    let all = call.all_pages(page_request, |page| (page.snapshots, page.next));
    let mut all = all.await?;
    all.sort_by_key(|snapshot| std::cmp::Reverse(snapshot.number));
    let mut listed = Vec::new();
    for snapshot in all.iter().take(limit) {
        listed.push(described(call, snapshot).await?);
    }
    Reply::of(&listed)
}

#[derive(Deserialize)]
pub(crate) struct RestoreSnapshot {
    snapshot_number: u64,
    workspace_path: Option<String>,
}

pub(crate) async fn restore(call: &Call, request: RestoreSnapshot) -> Outcome {
    let path = named(request.workspace_path)?;
    let snapshot = numbered(call, &path, request.snapshot_number).await?;
    let at = point(&snapshot);
    let report = call.run(ask!(Restore { path, at })).await?;
    let effects = &report.effects;
    let deleted = effects
        .iter()
        .filter(|effect| effect.kind == UndoKind::Remove)
        .count();
    Reply::of(&json!({
        "files_restored": effects.len() - deleted,
        "files_deleted": deleted,
        "conflicts": report.conflicts,
        "remaining": report.remaining,
        "backups": report.backups,
        "snapshot_info": described(call, &snapshot).await?,
    }))
}

#[derive(Deserialize)]
pub(crate) struct Diff {
    snapshot_1: u64,
    snapshot_2: u64,
    workspace_path: Option<String>,
}

pub(crate) async fn diff(call: &Call, request: Diff) -> Outcome {
    let path = named(request.workspace_path)?;
    let old = numbered(call, &path, request.snapshot_1).await?;
    let new = numbered(call, &path, request.snapshot_2).await?;
    let after = usage(call, &new).await?.files;
    let page_request = |cursor| {
        ask!(DiffTrees {
            path: old.path.clone(),
            from: point(&old),
            to_path: Some(new.path.clone()),
            to: point(&new),
            expand: true,
            limit: Some(CHANGES_PAGE),
            cursor
        })
    };
    let changes = call.all_pages(page_request, |page| (page.changes, page.next));
    let (mut added, mut removed, mut modified) = (Vec::new(), Vec::new(), Vec::new());
    for change in changes.await? {
        let old_path = change.old_path.as_ref().unwrap_or(&change.path);
        match (change.kind, &change.old, &change.new) {
            (_, _, Some(stat)) | (_, Some(stat), None) if stat.is_dir() => {}
            (TreeChangeKind::Modified, Some(old), Some(new)) => {
                modified.push(compared(&change.path, old, new));
            }
            (_, old, new) => {
                removed.extend(old.as_ref().map(|old| sized(old_path, old)));
                added.extend(new.as_ref().map(|new| sized(&change.path, new)));
            }
        }
    }
    let changed = added.len() + modified.len();
    Reply::of(&json!({
        "added": added,
        "removed": removed,
        "modified": modified,
        "unchanged": after.saturating_sub(changed as u64),
    }))
}

fn sized(path: &str, stat: &Stat) -> Value {
    json!({ "path": path, "size": stat.size })
}

fn compared(path: &str, old: &Stat, new: &Stat) -> Value {
    json!({
        "path": path,
        "old_size": old.size,
        "new_size": new.size,
        "old_hash": old.etag,
        "new_hash": new.etag,
    })
}
