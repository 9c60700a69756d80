//! The commands for agents' memories: `remember`, `recall`, `forget` and `memories`.

use std::path::Path;

use clap::{Args, Subcommand};
use nexus_api::{
    Forget, GetMemoryGraph, ListMemoryDirectories, MemoryDirectories, MemoryRelation, MemoryScope,
    MemoryState, Recall, RegisterMemories, Remember, RememberOutcome, SearchMode,
    UnregisterMemories, UpdateMemory, ask,
};
use nexus_client::Result;

use crate::app::App;
use crate::exit::Exit;
use crate::format::{count, printable, printable_lines};
use crate::io::{STANDARD, read_text};
use crate::location::RemotePath;
use crate::shared_args::{WaitArgument, named};
use crate::{points, report};

mod consolidate;

#[derive(Args, Debug)]
#[command(after_help = "\
A memory is a file below /memories, so commands such as `edit`, `grep` and `undo` work on it. A
duplicate of an existing memory is not stored again. A memory is private to you and your agents
unless its scope is zone or global.

Examples:
  nexus remember 'Billing listens on port 8443' --scope zone
  nexus remember 'Billing listens on port 9443' --scope zone --supersedes /memories/zone/4f2a91c07be3.md
  nexus remember 'The staging password is in the vault' --ttl 7d
  nexus remember 'Ada leads billing' --relation Ada,leads,billing")]
pub struct RememberCommand {
    /// The text to remember; - reads standard input
    #[arg(required = true, value_name = "TEXT")]
    words: Vec<String>,
    /// Who the memory is for: agent, user, zone or global [default: the caller]
    #[arg(long, value_parser = named::<MemoryScope>)]
    scope: Option<MemoryScope>,
    /// Store the memory in this registered directory
    #[arg(long = "in", value_name = "DIRECTORY")]
    directory: Option<RemotePath>,
    /// Store the memory under this name, replacing any memory that has the name
    #[arg(long)]
    name: Option<String>,
    /// The kind of memory, such as fact, preference or lesson
    #[arg(long)]
    kind: Option<String>,
    /// The importance, from 0 to 1; it halves every 90 days
    #[arg(long, value_name = "NUMBER")]
    importance: Option<f64>,
    /// Pin the memory, so that its importance does not decay
    #[arg(long)]
    pin: bool,
    /// Do not recall the memory until it is approved
    #[arg(long)]
    pending: bool,
    /// When the memory is forgotten: after a duration such as 7d, or at a time
    #[arg(long, visible_alias = "until", value_name = "WHEN")]
    ttl: Option<String>,
    /// When the memory became true: a time, or a duration ago
    #[arg(long, value_name = "WHEN")]
    since: Option<String>,
    /// The path of an older memory that this memory replaces
    #[arg(long, value_name = "PATH")]
    supersedes: Option<RemotePath>,
    /// The source of the information
    #[arg(long)]
    source: Option<String>,
    /// Add a tag; may be given more than once
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,
    /// An entity that the memory is about; may be given more than once
    #[arg(long = "entity", value_name = "NAME")]
    entities: Vec<String>,
    /// A relation between two entities; may be given more than once
    #[arg(long = "relation", value_name = "SUBJECT,RELATION,OBJECT", value_parser = relation)]
    relations: Vec<MemoryRelation>,
}

fn relation(text: &str) -> Result<MemoryRelation, String> {
    match text
        .split(',')
        .map(str::trim)
        .filter(|part| !part.is_empty())
        .collect::<Vec<_>>()[..]
    {
        [subject, relation, object] => Ok(MemoryRelation {
            subject: subject.into(),
            relation: relation.into(),
            object: object.into(),
        }),
        _ => Err("a relation has three parts, like Ada,leads,billing".to_owned()),
    }
}

fn text_of(path: Option<RemotePath>) -> Option<String> {
    path.map(|path| path.to_string())
}

impl RememberCommand {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let text = if self.words == [STANDARD] {
            read_text(Path::new(STANDARD)).await?
        } else {
            self.words.join(" ")
        };
        let forget_after = app.optional_moment(self.ttl.as_deref()).await?;
        let valid_from = self
            .since
            .map(|when| points::past_moment(&when, app.now))
            .transpose()?;
        let new = ask!(Remember {
            text,
            scope: self.scope.unwrap_or_default(),
            directory: text_of(self.directory),
            supersedes: text_of(self.supersedes),
            valid_from,
            forget_after,
            pinned: self.pin,
            ..self.{name, kind, importance, pending, source, tags, entities, relations}
        });
        let done = app.client().await?.call(new).await?;
        match done.outcome {
            RememberOutcome::Merged => {
                report::note(&printable(&format!(
                    "this is already remembered: {}",
                    done.memory.text
                )));
                if forget_after.is_some_and(|end| done.memory.forget_after != Some(end)) {
                    report::warn(
                        "others have stored the same memory, so it is kept longer than you \
                         requested",
                    );
                }
            }
            RememberOutcome::Recalled => {
                report::note("this text repeats a recalled memory, so nothing was stored");
            }
            RememberOutcome::Stored | RememberOutcome::Replaced => {}
        }
        app.out
            .show_each(&[done], |done, _| done.memory.path.clone())
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Each line shows a memory, followed by its path. The exit status is 1 if no memory is found.

Examples:
  nexus recall which port does billing use
  nexus recall what happened last Tuesday      Recall what refers to that day
  nexus recall billing port --at 2026-03-01    Recall what was valid on that date
  nexus recall                                 List pinned memories, then the newest
  nexus recall --pending                       List the memories that wait for approval")]
pub struct RecallCommand {
    /// A question or some keywords
    words: Vec<String>,
    #[command(flatten)]
    filter: MemoryFilter,
    /// Only memories about this entity
    #[arg(long, value_name = "NAME")]
    entity: Option<String>,
    /// Recall the memories that wait for approval instead of the active ones
    #[arg(long)]
    pending: bool,
    /// Recall the memories that were valid at this time, or this long ago
    #[arg(long, value_name = "WHEN")]
    at: Option<String>,
    /// How to match: words, meaning or both
    #[arg(long, default_value = "both", value_parser = named::<SearchMode>)]
    by: SearchMode,
    /// Show at most this many memories [default: 10]
    #[arg(long, short = 'n', value_name = "COUNT")]
    limit: Option<usize>,
    /// Show at most this many tokens [default: 2000]
    #[arg(long, value_name = "COUNT")]
    tokens: Option<usize>,
    #[command(flatten)]
    wait: WaitArgument,
}

#[derive(Args, Debug)]
struct MemoryFilter {
    /// Only this scope: agent, user, zone or global; `all` includes other agents and users
    #[arg(long, value_parser = named::<MemoryScope>)]
    scope: Option<MemoryScope>,
    /// Only memories below this directory
    #[arg(long = "in", value_name = "DIRECTORY")]
    directory: Option<RemotePath>,
    /// Only memories of this kind
    #[arg(long)]
    kind: Option<String>,
    /// Only memories with this tag; may be given more than once
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,
}

impl MemoryFilter {
    fn request(self, pending: bool, wait: WaitArgument) -> Recall {
        ask!(Recall {
            scope: self.scope.unwrap_or_default(),
            directory: text_of(self.directory),
            state: selected_state(pending),
            wait_ms: wait.milliseconds(),
            ..self.{kind, tags}
        })
    }
}

impl RecallCommand {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let at = self
            .at
            .map(|when| points::past_moment(&when, app.now))
            .transpose()?;
        let mut recall = self.filter.request(self.pending, self.wait);
        recall.query = Some(self.words.join(" "));
        (recall.at, recall.mode, recall.entity) = (at, self.by, self.entity);
        (recall.limit, recall.tokens) = (self.limit, self.tokens);
        let found = app.client().await?.call(recall).await?;
        report::warn_all(&found.missing);
        if found.left_out > 0 {
            report::warn(&format!(
                "{} more did not fit in the token budget; raise --tokens",
                found.left_out
            ));
        }
        if found.memories.is_empty() {
            app.exit = Exit::Failure;
        }
        app.out.show_value(&found, |_| {
            printable_lines(found.memories.iter().map(nexus_api::Memory::cited))
        })
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
The memory's text is erased from the history, snapshots, forks and the search index. This cannot be
undone. To remove a memory but keep its history, use `nexus rm`.

Examples:
  nexus forget /memories/users/ada/4f2a91c07be3.md")]
pub struct ForgetCommand {
    /// The paths of the memories, as `nexus recall` shows them
    #[arg(required = true)]
    paths: Vec<RemotePath>,
}

impl ForgetCommand {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        for path in self.paths {
            let gone = client
                .call(ask!(Forget {
                    path: path.to_string()
                }))
                .await?;
            for other in &gone.related {
                report::warn(&printable(&format!(
                    "{other} may hold the same information; forget it too if it does"
                )));
            }
            app.out.show_each(&[gone], |gone, _| {
                format!(
                    "forgot {} and erased {}",
                    gone.path,
                    count(gone.versions.into(), "version")
                )
            })?;
        }
        Ok(())
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus memories list
  nexus memories approve /memories/agents/coder/4f2a91c07be3.md
  nexus memories consolidate --model --dry-run
  nexus memories merge /memories/zone/a.md /memories/zone/b.md --text 'Ada likes green tea'
  nexus memories graph billing
  nexus memories register /projects/billing/notes")]
pub struct Memories {
    #[command(subcommand)]
    action: Action,
}

#[derive(Args, Debug)]
struct Paths {
    /// The paths of the memories, as `nexus recall` shows them
    #[arg(required = true)]
    paths: Vec<RemotePath>,
}

#[derive(Args, Debug)]
struct List {
    #[command(flatten)]
    filter: MemoryFilter,
    /// List the memories that wait for approval instead of the active ones
    #[arg(long)]
    pending: bool,
    /// Show at most this many memories, up to 1000
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 100)]
    limit: usize,
    #[command(flatten)]
    wait: WaitArgument,
}

impl List {
    async fn run(self, app: &mut App) -> Result<()> {
        let limit = self.limit;
        let mut recall = self.filter.request(self.pending, self.wait);
        (recall.limit, recall.tokens) = (Some(limit), Some(Recall::TOKENS_MAX));
        let found = app.client().await?.call(recall).await?;
        report::warn_all(&found.missing);
        if found.left_out > 0 || found.memories.len() >= limit {
            report::note("there may be more memories; raise --limit, or filter by --kind or --tag");
        }
        app.out
            .show_each(&found.memories, |memory, _| match &memory.etag {
                Some(etag) if memory.state == MemoryState::Pending => {
                    format!("{} etag {etag}", memory.cited())
                }
                _ => memory.cited(),
            })
    }
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List memories: the pinned ones first, then the newest
    List(List),
    /// Approve pending memories, so that they can be recalled
    Approve {
        #[command(flatten)]
        paths: Paths,
        /// Fail unless the memory has this etag, which `memories list --pending` shows
        #[arg(long, value_name = "ETAG")]
        if_match: Option<String>,
    },
    /// Mark memories as pending, so that they are not recalled until approved
    Hold(Paths),
    /// Pin memories, so that their importance does not decay
    Pin(Paths),
    /// Unpin memories, so that their importance decays again
    Unpin(Paths),
    /// Set the importance of memories
    Weigh {
        /// The importance, from 0 to 1
        importance: f64,
        #[command(flatten)]
        paths: Paths,
    },
    /// Find groups of related memories; with --model, merge them and resolve contradictions
    Consolidate(consolidate::Consolidate),
    /// Supersede several memories by one, in a commit that can be undone
    Merge(consolidate::Merge),
    /// Show the graph of entities and relations that memories record
    Graph {
        /// Show only the part of the graph around this entity
        entity: Option<String>,
        /// Follow at most this many relations from the entity [default: 2]
        #[arg(long)]
        depth: Option<usize>,
    },
    /// Treat the files below a directory as memories; for administrators
    Register {
        /// The directory; it is created if it does not exist
        path: RemotePath,
        /// A description of the memories in the directory
        #[arg(long)]
        description: Option<String>,
    },
    /// Stop treating the files below a directory as memories
    Unregister {
        /// The directory
        path: RemotePath,
    },
    /// List the registered directories
    Directories,
}

impl Memories {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let set_pinned = |pin| ask!(UpdateMemory { pinned: Some(pin) });
        let (Paths { paths }, change) = match self.action {
            Action::List(listing) => return listing.run(app).await,
            Action::Consolidate(command) => return command.run(app).await,
            Action::Merge(command) => return command.run(app).await,
            Action::Approve { paths, if_match } => {
                let state = Some(MemoryState::Active);
                (paths, ask!(UpdateMemory { state, if_match }))
            }
            Action::Hold(paths) => {
                let state = Some(MemoryState::Pending);
                (paths, ask!(UpdateMemory { state }))
            }
            Action::Pin(paths) => (paths, set_pinned(true)),
            Action::Unpin(paths) => (paths, set_pinned(false)),
            Action::Weigh { importance, paths } => {
                let importance = Some(importance);
                (paths, ask!(UpdateMemory { importance }))
            }
            Action::Graph { entity, depth } => {
                return graph(app, ask!(GetMemoryGraph { entity, depth })).await;
            }
            Action::Register { path, description } => {
                let path = path.to_string();
                let request = ask!(RegisterMemories { path, description });
                return list(app, &client.call(request).await?);
            }
            Action::Unregister { path } => {
                let path = path.to_string();
                return list(app, &client.call(ask!(UnregisterMemories { path })).await?);
            }
            Action::Directories => {
                return list(app, &client.call(ListMemoryDirectories::default()).await?);
            }
        };
        for path in paths {
            let mut change = change.clone();
            change.path = path.to_string();
            let memory = client.call(change).await?;
            if let Some(by) = &memory.superseded_by {
                report::warn(&printable(&format!(
                    "{path} is superseded by {by}; to have it recalled again, remove \
                     `superseded_by` and `valid_until` from its front matter"
                )));
            }
            app.out.show_each(&[memory], |memory, _| memory.cited())?;
        }
        Ok(())
    }
}

fn list(app: &mut App, all: &MemoryDirectories) -> Result<()> {
    app.out.show_each(&all.directories, |one, _| {
        format!(
            "{}  {}",
            one.path,
            one.description.as_deref().unwrap_or_default()
        )
    })
}

async fn graph(app: &mut App, ask: GetMemoryGraph) -> Result<()> {
    let graph = app.client().await?.call(ask).await?;
    if graph.truncated {
        report::warn("the graph is truncated; name an entity to see the part around it");
    }
    let entities = graph
        .entities
        .iter()
        .map(|entity| format!("{} [{}]", entity.name, entity.memories.join(", ")));
    let relations = graph.relations.iter().map(|told| {
        format!(
            "{} --{}--> {} [{}]",
            told.relation.subject, told.relation.relation, told.relation.object, told.memory
        )
    });
    app.out
        .show_value(&graph, |_| printable_lines(entities.chain(relations)))
}

/// Returns the state of the memories that a command selects, with or without `--pending`.
fn selected_state(pending: bool) -> MemoryState {
    match pending {
        true => MemoryState::Pending,
        false => MemoryState::Active,
    }
}
