//! Memories. The id of one is its path; its namespace and key are its name.

use nexus_api::{
    Memory, MemoryDirectory, MemoryScope, MemoryState, Recall, RegisterMemories, Remember,
    UpdateMemory, ask,
};
use nexus_kernel::{Error, Kind};
use nexus_knowledge::Knowledge;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Reply;
use super::call::{Call, NoParameters, Outcome, if_found};
use super::search::{Mode, mode};
use super::value::iso8601;

const LIMIT: usize = 50;
const LIMIT_MAX: usize = 1_000;
/// These clients know no budget.
const TOKENS: usize = 2_000_000;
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
            Error::invalid("a scope is agent, user, tenant, zone or global")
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

/// The namespace and the key.
fn name_of(memory: &Memory) -> (Option<&str>, &str) {
    let (mark, owners) = match memory.scope {
        MemoryScope::Agent => ("/agents/", 1),
        MemoryScope::User => ("/users/", 1),
        MemoryScope::Global => ("/global/", 0),
        _ => ("/zone/", 0),
    };
    // The directory of a key may have such a name too.
    let root = memory.path.find("/memories/").unwrap_or_default();
    let name = memory.path[root..]
        .split_once(mark)
        .and_then(|(_, rest)| rest.splitn(owners + 1, '/').last());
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
pub(super) struct Store {
    content: Value,
    memory_type: Option<String>,
    scope: Option<String>,
    importance: Option<f64>,
    namespace: Option<String>,
    path_key: Option<String>,
    state: Option<State>,
    tags: Option<Vec<String>>,
}

pub(super) async fn store(call: &Call, ask: Store) -> Outcome {
    let text = ask
        .content
        .as_str()
        .map_or_else(|| format!("{:#}", ask.content), str::to_owned);
    let name = match (ask.namespace, ask.path_key) {
        (Some(namespace), key) => Some(format!(
            "{}/{}",
            namespace.trim_matches('/'),
            key.unwrap_or_else(|| format!("{:012x}", call.shared.app.entropy.id() >> 80))
        )),
        (None, key) => key,
    };
    if ask.state == Some(State::All) {
        return Err(Error::invalid("the `state` of a new memory is active or inactive").into());
    }
    let (scope, pending, tags) = (
        scope(ask.scope.as_deref())?,
        ask.state == Some(State::Inactive),
        ask.tags.unwrap_or_default(),
    );
    let new = ask!(Remember {
        text,
        name,
        scope,
        pending,
        tags,
        kind: ask.memory_type,
        importance: ask.importance
    });
    Reply::of(
        &json!({"memory_id": call.knowledge()?.remember(&call.asker(), new).await?.memory.path}),
    )
}

#[derive(Default, PartialEq, Deserialize)]
pub(super) struct Query {
    query: Option<String>,
    scope: Option<String>,
    memory_type: Option<String>,
    namespace: Option<String>,
    namespace_prefix: Option<String>,
    state: Option<State>,
    limit: Option<usize>,
    search_mode: Option<Mode>,
}

impl Query {
    fn check(&self) -> Result<(), Error> {
        match (&self.namespace, &self.namespace_prefix) {
            (Some(_), Some(_)) => Err(Error::invalid(
                "`namespace` and `namespace_prefix` exclude each other; send one",
            )),
            _ => Ok(()),
        }
    }
}

/// Without any parameter it is the older method of this name.
pub(super) async fn list(call: &Call, ask: Query) -> Outcome {
    match ask == Query::default() {
        true => registered(call, NoParameters {}).await,
        false => query(call, ask).await,
    }
}

pub(super) async fn query(call: &Call, ask: Query) -> Outcome {
    ask.check()?;
    let (asker, scope, limit) = (
        call.asker(),
        scope(ask.scope.as_deref())?,
        ask.limit.unwrap_or(LIMIT).min(LIMIT_MAX),
    );
    let states: &[_] = match ask.state {
        None | Some(State::Active) => &[MemoryState::Active],
        Some(State::Inactive) => &[MemoryState::Pending],
        Some(State::All) => &[MemoryState::Active, MemoryState::Pending],
    };
    // A namespace is a directory in each scope.
    let namespace = ask
        .namespace
        .as_deref()
        .or(ask.namespace_prefix.as_deref())
        .map(|namespace| namespace.trim_matches('/'));
    let directories: Vec<_> = match namespace {
        None => vec![None],
        Some(namespace) => {
            let scopes = SCOPES
                .into_iter()
                .filter(|one| [*one, MemoryScope::Mine].contains(&scope));
            let places = scopes.filter_map(|scope| {
                Knowledge::place_of_memory(&asker, scope, None, namespace).ok()
            });
            places
                .map(|place| place.strip_suffix(".md").map(str::to_owned))
                .collect()
        }
    };
    let mut memories = Vec::new();
    for (state, directory) in states
        .iter()
        .flat_map(|state| {
            directories
                .iter()
                .map(|directory| (*state, directory.clone()))
        })
        .collect::<Vec<_>>()
    {
        let (query, kind, mode) = (
            ask.query.clone(),
            ask.memory_type.clone(),
            mode(ask.search_mode),
        );
        let recall = ask!(Recall {
            query,
            kind,
            mode,
            scope,
            state,
            directory,
            limit: Some(limit),
            tokens: Some(TOKENS)
        });
        memories.extend(call.knowledge()?.recall(&asker, recall).await?.memories);
    }
    memories.retain(|memory| ask.namespace.is_none() || name_of(memory).0 == namespace);
    Reply::of(&json!({"memories": memories.iter().take(limit).map(described).collect::<Vec<_>>()}))
}

#[derive(Deserialize)]
pub(super) struct Retrieve {
    namespace: Option<String>,
    path_key: Option<String>,
    path: Option<String>,
}

pub(super) async fn retrieve(call: &Call, ask: Retrieve) -> Outcome {
    if ask.path.is_some() && (ask.namespace.is_some() || ask.path_key.is_some()) {
        let message = "`path` is the whole name; leave `namespace` and `path_key` out";
        return Err(Error::invalid(message).into());
    }
    let name = ask.path.unwrap_or_else(|| {
        [ask.namespace, ask.path_key]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join("/")
    });
    let asker = call.asker();
    let named = SCOPES
        .map(|scope| Knowledge::place_of_memory(&asker, scope, None, name.trim_matches('/')).ok());
    for path in named
        .into_iter()
        .flatten()
        .chain(name.starts_with('/').then_some(name))
    {
        if let Some(memory) = if_found(call.knowledge()?.memory(&call.files, &path).await)? {
            return Reply::of(&json!({"memory": described(&memory)}));
        }
    }
    Reply::of(&json!({"memory": null}))
}

#[derive(Deserialize)]
pub(super) struct One {
    memory_id: String,
}

#[derive(Deserialize)]
pub(super) struct Several {
    memory_ids: Vec<String>,
}

/// Without a state it is forgotten. False if it is no memory, or not the caller's to change.
async fn change(call: &Call, path: &str, state: Option<MemoryState>) -> Result<bool, Error> {
    let (knowledge, files) = (call.knowledge()?, &call.files);
    let done = match state {
        Some(_) => knowledge
            .update_memory(
                files,
                ask!(UpdateMemory {
                    path: path.to_owned(),
                    state
                }),
            )
            .await
            .map(drop),
        None => match files.lstat(path, nexus_fs::At::Latest).await {
            Ok(_) => knowledge.forget(files, path).await.map(drop),
            Err(missing) => Err(missing),
        },
    };
    match done {
        Err(error)
            if matches!(
                error.kind(),
                Kind::NotFound | Kind::PermissionDenied | Kind::InvalidArgument
            ) =>
        {
            Ok(false)
        }
        done => done.map(|()| true),
    }
}

async fn change_all(call: &Call, ask: Several, state: Option<MemoryState>, word: &str) -> Outcome {
    call.check_entries(ask.memory_ids.len())?;
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for id in ask.memory_ids {
        if change(call, &id, state).await? {
            &mut done
        } else {
            &mut failed
        }
        .push(id);
    }
    Reply::of(
        &json!({word: done.len(), "failed": failed.len(), format!("{word}_ids"): done, "failed_ids": failed}),
    )
}

macro_rules! changes {
    ($($one:ident, $all:ident: $state:expr, $word:literal;)*) => {$(
        pub(super) async fn $one(call: &Call, ask: One) -> Outcome {
            Reply::of(&json!({$word: change(call, &ask.memory_id, $state).await?}))
        }

        pub(super) async fn $all(call: &Call, ask: Several) -> Outcome {
            change_all(call, ask, $state, $word).await
        }
    )*};
}

changes! {
    approve, approve_all: Some(MemoryState::Active), "approved";
    deactivate, deactivate_all: Some(MemoryState::Pending), "deactivated";
    delete, delete_all: None, "deleted";
}

#[derive(Deserialize)]
pub(super) struct Directory {
    path: String,
    name: Option<String>,
    description: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct OfDirectory {
    path: String,
}

async fn directory(call: &Call, path: &str) -> Result<Option<MemoryDirectory>, Error> {
    let all = call
        .knowledge()?
        .memory_directories(&call.files)
        .await?
        .directories;
    Ok(all
        .into_iter()
        .find(|one| one.path == path.trim_end_matches('/')))
}

pub(super) async fn register(call: &Call, ask: Directory) -> Outcome {
    let new = ask!(RegisterMemories {
        path: ask.path.clone(),
        name: ask.name,
        description: ask.description
    });
    call.knowledge()?
        .register_memories(&call.files, new)
        .await?;
    Reply::of(&directory(call, &ask.path).await?)
}

pub(super) async fn unregister(call: &Call, ask: OfDirectory) -> Outcome {
    Reply::of(
        &if_found(
            call.knowledge()?
                .unregister_memories(&call.files, &ask.path)
                .await,
        )?
        .is_some(),
    )
}

pub(super) async fn registered(call: &Call, _: NoParameters) -> Outcome {
    Reply::of(
        &call
            .knowledge()?
            .memory_directories(&call.files)
            .await?
            .directories,
    )
}

pub(super) async fn info(call: &Call, ask: OfDirectory) -> Outcome {
    Reply::of(&directory(call, &ask.path).await?)
}
