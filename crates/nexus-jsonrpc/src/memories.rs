//! The JSON-RPC methods for memories. The id of a memory is its path, and its `namespace` and
//! `path_key` together form its name.

use nexus_api::path::below;
use nexus_api::{
    ConsolidateMemories, Forget, ListMemoryDirectories, Memory, MemoryDirectory, MemoryScope,
    MemoryState, Recall, RegisterMemories, Remember, StatPath, UnregisterMemories, UpdateMemory,
    ask,
};
use nexus_dispatch::requests::{GetMemory, LocateMemory};
use nexus_kernel::{Error, Kind};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Call, NoParameters, OnlyPath, Outcome, Reply, if_found};
use crate::search::{Mode, mode};
use crate::value::iso8601;

const LIMIT: usize = 50;
/// Python clients send no token budget, so the maximum is used.
const TOKENS: usize = Recall::TOKENS_MAX;
const SCOPES: [MemoryScope; 4] = [
    MemoryScope::Agent,
    MemoryScope::User,
    MemoryScope::Zone,
    MemoryScope::Global,
];

fn scope(given: Option<&str>) -> Result<MemoryScope, Error> {
    match given {
        None => Ok(MemoryScope::Mine),
        Some("tenant") => Ok(MemoryScope::Zone),
        Some(other) => serde_json::from_value(other.into()).map_err(|_| {
            Error::invalid("scope must be agent, user, tenant, zone or global")
                .with("scope", other.escape_debug())
        }),
    }
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum State {
    Active,
    Inactive,
    All,
}

/// Returns the `namespace` and `path_key` of a memory.
fn name_of(memory: &Memory) -> (Option<&str>, &str) {
    let (mark, owners) = match memory.scope {
        MemoryScope::Agent => ("/agents/", 1),
        MemoryScope::User => ("/users/", 1),
        MemoryScope::Global => ("/global/", 0),
        _ => ("/zone/", 0),
    };
    // Search only after `/memories/`, because the path of a key's own directory may contain the
    // same names.
    let root = memory.path.find("/memories/").unwrap_or_default();
    let name = memory.path[root..]
        .split_once(mark)
        .and_then(|(_, rest)| rest.splitn(owners + 1, '/').last())
        .or_else(|| below(&memory.path, memory.mount.as_deref()?));
    let name = name
        .unwrap_or(memory.path.rsplit('/').next().unwrap_or_default())
        .trim_end_matches(".md");
    name.rsplit_once('/')
        .map_or((None, name), |(namespace, key)| (Some(namespace), key))
}

fn described(memory: &Memory) -> Value {
    let (namespace, key) = name_of(memory);
    json!({
        "memory_id": memory.path, "content": memory.text, "memory_type": memory.kind, "scope": memory.scope,
        "state": if memory.state == MemoryState::Active { "active" } else { "inactive" },
        "importance": memory.importance, "tags": memory.tags, "namespace": namespace, "path_key": key,
        "created_at": iso8601(memory.valid_from), "score": memory.score,
    })
}

#[derive(Deserialize)]
pub(crate) struct Store {
    content: Value,
    memory_type: Option<String>,
    scope: Option<String>,
    importance: Option<f64>,
    namespace: Option<String>,
    path_key: Option<String>,
    state: Option<State>,
    tags: Option<Vec<String>>,
}

pub(crate) async fn store(call: &Call, request: Store) -> Outcome {
    let text = match request.content {
        Value::String(text) => text,
        other => format!("{other:#}"),
    };
    let name = match (request.namespace, request.path_key) {
        (Some(namespace), key) => Some(format!(
            "{}/{}",
            namespace.trim_matches('/'),
            key.unwrap_or_else(|| format!("{:012x}", call.entropy.id() >> 80))
        )),
        (None, key) => key,
    };
    if request.state == Some(State::All) {
        return Err(
            Error::invalid("the `state` of a new memory must be active or inactive").into(),
        );
    }
    let new = ask!(Remember {
        text,
        name,
        scope: scope(request.scope.as_deref())?,
        pending: request.state == Some(State::Inactive),
        tags: request.tags.unwrap_or_default(),
        kind: request.memory_type,
        importance: request.importance
    });
    Reply::of(&json!({"memory_id": call.run(new).await?.memory.path}))
}

#[derive(Default, PartialEq, Deserialize)]
pub(crate) struct Query {
    query: Option<String>,
    scope: Option<String>,
    memory_type: Option<String>,
    namespace: Option<String>,
    namespace_prefix: Option<String>,
    state: Option<State>,
    limit: Option<usize>,
    search_mode: Option<Mode>,
}

/// Queries memories. A call without parameters lists the registered directories instead, as the
/// older method of this name did.
pub(crate) async fn list(call: &Call, request: Query) -> Outcome {
    match request == Query::default() {
        true => registered(call, NoParameters {}).await,
        false => query(call, request).await,
    }
}

pub(crate) async fn query(call: &Call, request: Query) -> Outcome {
    if request.namespace.is_some() && request.namespace_prefix.is_some() {
        let message = "`namespace` and `namespace_prefix` cannot be combined; send one";
        return Err(Error::invalid(message).into());
    }
    let scope = scope(request.scope.as_deref())?;
    let limit = request.limit.unwrap_or(LIMIT).min(Recall::LIMIT_MAX);
    let states: &[_] = match request.state {
        None | Some(State::Active) => &[MemoryState::Active],
        Some(State::Inactive) => &[MemoryState::Pending],
        Some(State::All) => &[MemoryState::Active, MemoryState::Pending],
    };
    // A namespace is a directory in each scope.
    let namespace = request
        .namespace
        .as_ref()
        .or(request.namespace_prefix.as_ref());
    let namespace = namespace.map(|namespace| namespace.trim_matches('/'));
    let directories: Vec<_> = match namespace {
        None => vec![None],
        Some(namespace) => {
            let mut scopes = SCOPES.to_vec();
            scopes.retain(|one| [*one, MemoryScope::Mine].contains(&scope));
            let mounted = scopes.contains(&MemoryScope::Global).then_some(None);
            let paths = call.run(LocateMemory(namespace.into(), scopes)).await?;
            let directory = |path: String| path.strip_suffix(".md").map(str::to_owned);
            paths.into_iter().map(directory).chain(mounted).collect()
        }
    };
    let (mut memories, mut missing) = (Vec::new(), std::collections::BTreeSet::new());
    for state in states {
        for directory in &directories {
            let recall = ask!(Recall {
                query: request.query.clone(),
                kind: request.memory_type.clone(),
                mode: mode(request.search_mode),
                scope,
                state: *state,
                directory: directory.clone(),
                limit: Some(limit),
                tokens: Some(TOKENS)
            });
            let found = match (namespace, directory) {
                (Some(namespace), None) => mounted_in(call, namespace, recall).await?,
                _ => call.run(recall).await?,
            };
            memories.extend(found.memories);
            missing.extend(found.missing);
        }
    }
    memories.retain(|memory| request.namespace.is_none() || name_of(memory).0 == namespace);
    let mut seen = std::collections::HashSet::new();
    memories.retain(|memory| seen.insert(memory.path.clone()));
    let memories = Vec::from_iter(memories.iter().take(limit).map(described));
    Reply::of(&match missing.is_empty() {
        true => json!({"memories": memories}),
        false => json!({"memories": memories, "missing": missing}),
    })
}

pub(crate) async fn consolidate(call: &Call, request: ConsolidateMemories) -> Outcome {
    Reply::of(&call.run(request).await?)
}

/// Recalls the global memories that mounted zones have in a namespace.
async fn mounted_in(
    call: &Call,
    namespace: &str,
    mut recall: Recall,
) -> Result<nexus_api::Recollection, Error> {
    (recall.scope, recall.limit) = (MemoryScope::Global, Some(Recall::LIMIT_MAX));
    let mut found = call.run(recall).await?;
    found.memories.retain(|it| {
        it.mount.is_some()
            && name_of(it)
                .0
                .is_some_and(|own| below(own, namespace).is_some())
    });
    Ok(found)
}

#[derive(Deserialize)]
pub(crate) struct Retrieve {
    namespace: Option<String>,
    path_key: Option<String>,
    path: Option<String>,
}

pub(crate) async fn retrieve(call: &Call, request: Retrieve) -> Outcome {
    if request.path.is_some() && (request.namespace.is_some() || request.path_key.is_some()) {
        let message = "`path` is the full name; omit `namespace` and `path_key`";
        return Err(Error::invalid(message).into());
    }
    let parts = [request.path, request.namespace, request.path_key];
    let name = parts.into_iter().flatten().collect::<Vec<_>>().join("/");
    let locate = LocateMemory(name.trim_matches('/').into(), SCOPES.into());
    let mut paths = call.run(locate).await?;
    paths.extend(name.starts_with('/').then_some(name));
    for path in paths {
        if let Some(memory) = if_found(call.run(GetMemory { path }).await)? {
            return Reply::of(&json!({"memory": described(&memory)}));
        }
    }
    Reply::of(&json!({"memory": null}))
}

#[derive(Deserialize)]
pub(crate) struct One {
    memory_id: String,
}

#[derive(Deserialize)]
pub(crate) struct Several {
    memory_ids: Vec<String>,
}

/// Sets the state of a memory, or forgets the memory if `state` is `None`. Returns false if the
/// path is not a memory or the caller may not change it.
async fn change(call: &Call, path: &str, state: Option<MemoryState>) -> Result<bool, Error> {
    let path = path.to_owned();
    let done = if state.is_some() {
        call.run(ask!(UpdateMemory { path, state })).await.map(drop)
    } else {
        let stat = ask!(StatPath {
            path: path.clone(),
            no_follow: true
        });
        match call.run(stat).await {
            Ok(_) => call.run(ask!(Forget { path })).await.map(drop),
            Err(missing) => Err(missing),
        }
    };
    match done.as_ref().map_err(Error::kind) {
        Err(Kind::NotFound | Kind::PermissionDenied | Kind::InvalidArgument) => Ok(false),
        _ => done.map(|()| true),
    }
}

async fn change_all(
    call: &Call,
    request: Several,
    state: Option<MemoryState>,
    word: &str,
) -> Outcome {
    call.check_entries(request.memory_ids.len())?;
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for id in request.memory_ids {
        match change(call, &id, state).await {
            Ok(true) => done.push(id),
            Err(error) if error.kind() != Kind::Conflict => return Err(error.into()),
            _ => failed.push(id),
        }
    }
    Reply::of(
        &json!({word: done.len(), "failed": failed.len(), format!("{word}_ids"): done, "failed_ids": failed}),
    )
}

macro_rules! changes {
    ($($one:ident, $all:ident: $state:expr, $word:literal;)*) => {$(
        pub(crate) async fn $one(call: &Call, request: One) -> Outcome {
            Reply::of(&json!({$word: change(call, &request.memory_id, $state).await?}))
        }

        pub(crate) async fn $all(call: &Call, request: Several) -> Outcome {
            change_all(call, request, $state, $word).await
        }
    )*};
}

changes! {
    approve, approve_all: Some(MemoryState::Active), "approved";
    deactivate, deactivate_all: Some(MemoryState::Pending), "deactivated";
    delete, delete_all: None, "deleted";
}

#[derive(Deserialize)]
pub(crate) struct Directory {
    pub(crate) path: String,
    name: Option<String>,
    description: Option<String>,
}

pub(crate) async fn directories(call: &Call) -> Result<Vec<MemoryDirectory>, Error> {
    let listed = call.run(ListMemoryDirectories::default()).await?;
    Ok(listed.directories)
}

pub(crate) async fn register(call: &Call, request: Directory) -> Outcome {
    let path = request.path.clone();
    let new = ask!(RegisterMemories { ..request.{path, name, description} });
    call.run(new).await?;
    info(call, OnlyPath { path }).await
}

pub(crate) async fn unregister(call: &Call, OnlyPath { path }: OnlyPath) -> Outcome {
    let ended = call.run(ask!(UnregisterMemories { path })).await;
    Reply::of(&if_found(ended)?.is_some())
}

pub(crate) async fn registered(call: &Call, _: NoParameters) -> Outcome {
    Reply::of(&directories(call).await?)
}

pub(crate) async fn info(call: &Call, request: OnlyPath) -> Outcome {
    let (all, path) = (directories(call).await?, request.path.trim_end_matches('/'));
    Reply::of(&all.iter().find(|one| one.path == path))
}
