//! `remember`, `recall`, `forget`, `memories`.

use std::path::Path;

use clap::{Args, Subcommand};
use nexus_api::{
    Forget, GetMemoryGraph, ListMemoryDirectories, MemoryDirectories, MemoryRelation, MemoryScope,
    MemoryState, Recall, RegisterMemories, Remember, RememberOutcome, UnregisterMemories,
    UpdateMemory, ask,
};
use nexus_client::Result;

use crate::app::App;
use crate::exit::Exit;
use crate::format::{count, printable, printable_lines};
use crate::io::{STANDARD, read_text};
use crate::location::RemotePath;
use crate::shared_args::{WaitArgument, named};
use crate::{points, report};

#[derive(Args, Debug)]
#[command(after_help = "\
A memory is a file below /memories: edit it, grep it, undo it. What is known already is not stored twice.
It is private to you and your agents unless the scope is zone or global.

Examples:
  nexus remember 'Billing listens on port 8443' --scope zone
  nexus remember 'Billing listens on port 9443' --scope zone --supersedes /memories/zone/4f2a91c07be3.md
  nexus remember 'The staging password is in the vault' --ttl 7d
  nexus remember 'Ada leads billing' --relation Ada,leads,billing")]
pub struct RememberCommand {
    /// What; - is standard input
    #[arg(required = true, value_name = "TEXT")]
    words: Vec<String>,
    /// For whom: agent, user, zone or global; who asks unless given
    #[arg(long, value_parser = named::<MemoryScope>)]
    scope: Option<MemoryScope>,
    /// Among the memories of this registered directory
    #[arg(long = "in", value_name = "DIRECTORY")]
    directory: Option<RemotePath>,
    /// Under this name, in place of what had it
    #[arg(long)]
    name: Option<String>,
    /// Like fact, preference or lesson
    #[arg(long)]
    kind: Option<String>,
    /// From 0 to 1; it halves in 90 days
    #[arg(long, value_name = "NUMBER")]
    importance: Option<f64>,
    /// Its importance does not fade
    #[arg(long)]
    pin: bool,
    /// It is not recalled until it is approved
    #[arg(long)]
    pending: bool,
    /// When it is forgotten: after a while like 7d, or at a time
    #[arg(long, visible_alias = "until", value_name = "WHEN")]
    ttl: Option<String>,
    /// Since when it holds: a time, or a while ago
    #[arg(long, value_name = "WHEN")]
    since: Option<String>,
    /// The memory that ceases to hold by this one
    #[arg(long, value_name = "PATH")]
    supersedes: Option<RemotePath>,
    /// Where you have it from
    #[arg(long)]
    source: Option<String>,
    /// May be given more than once, as may the next two
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,
    /// What it is about
    #[arg(long = "entity", value_name = "NAME")]
    entities: Vec<String>,
    /// That one thing has to do with another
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
                    "this was known already: {}",
                    done.memory.text
                )));
                if forget_after.is_some_and(|end| done.memory.forget_after != Some(end)) {
                    report::warn("others have told it too, so it is kept longer than you asked");
                }
            }
            RememberOutcome::Recalled => {
                report::note("this is what was recalled; nothing is stored");
            }
            RememberOutcome::Stored | RememberOutcome::Replaced => {}
        }
        app.out
            .show_each(&[done], |done, _| done.memory.path.clone())
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Each line is a memory, with its path at the end. The status is 1 if there is none.

Examples:
  nexus recall which port does billing use
  nexus recall billing port --at 2026-03-01    What held then
  nexus recall                                 Those that are pinned, then the newest
  nexus recall --pending                       What waits for approval")]
pub struct RecallCommand {
    /// A question, or some words
    words: Vec<String>,
    /// Only agent, user, zone or global; or all, which has those of other agents and users too
    #[arg(long, value_parser = named::<MemoryScope>)]
    scope: Option<MemoryScope>,
    /// Only below this directory
    #[arg(long = "in", value_name = "DIRECTORY")]
    directory: Option<RemotePath>,
    /// Only of this kind
    #[arg(long)]
    kind: Option<String>,
    /// Only with this tag; may be given more than once
    #[arg(long = "tag", value_name = "TAG")]
    tags: Vec<String>,
    /// Only about this
    #[arg(long, value_name = "NAME")]
    entity: Option<String>,
    /// Those that wait for approval
    #[arg(long)]
    pending: bool,
    /// Those that held at a time, or a while ago
    #[arg(long, value_name = "WHEN")]
    at: Option<String>,
    /// Most memories: 10 unless given
    #[arg(long, short = 'n', value_name = "COUNT")]
    limit: Option<usize>,
    /// Most tokens: 2000 unless given
    #[arg(long, value_name = "COUNT")]
    tokens: Option<usize>,
    #[command(flatten)]
    wait: WaitArgument,
}

impl RecallCommand {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let at = self
            .at
            .map(|when| points::past_moment(&when, app.now))
            .transpose()?;
        let state = if self.pending {
            MemoryState::Pending
        } else {
            MemoryState::Active
        };
        let recall = ask!(Recall {
            query: Some(self.words.join(" ")),
            scope: self.scope.unwrap_or_default(),
            directory: text_of(self.directory),
            state,
            at,
            wait_ms: self.wait.milliseconds(),
            ..self.{kind, tags, entity, limit, tokens}
        });
        let found = app.client().await?.call(recall).await?;
        report::warn_all(&found.missing);
        if found.left_out > 0 {
            report::warn(&format!(
                "there was no room for {} more; raise --tokens",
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
What it said is gone from history, snapshots, forks and the index, and no undo brings it back. `nexus rm`
removes a memory and keeps its history.

Examples:
  nexus forget /memories/users/ada/4f2a91c07be3.md")]
pub struct ForgetCommand {
    /// As `recall` shows them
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
  nexus memories graph billing
  nexus memories register /projects/billing/notes")]
pub struct Memories {
    #[command(subcommand)]
    action: Action,
}

#[derive(Args, Debug)]
struct Paths {
    /// As `recall` shows them
    #[arg(required = true)]
    paths: Vec<RemotePath>,
}

#[derive(Args, Debug)]
struct List {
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
        let state = match self.pending {
            true => MemoryState::Pending,
            false => MemoryState::Active,
        };
        let recall = ask!(Recall {
            scope: self.scope.unwrap_or_default(),
            directory: text_of(self.directory),
            state,
            limit: Some(limit),
            tokens: Some(Recall::TOKENS_MAX),
            wait_ms: self.wait.milliseconds(),
            ..self.{kind, tags}
        });
        let found = app.client().await?.call(recall).await?;
        report::warn_all(&found.missing);
        if found.left_out > 0 || found.memories.len() >= limit {
            report::note("there may be more memories; raise --limit, or filter by --kind or --tag");
        }
        app.out
            .show_each(&found.memories, |memory, _| memory.cited())
    }
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List memories: the pinned ones first, then the newest
    List(List),
    /// Let memories be recalled that waited for that
    Approve(Paths),
    /// Let memories wait for approval
    Hold(Paths),
    /// Keep the importance of memories from fading
    Pin(Paths),
    /// Let it fade again
    Unpin(Paths),
    /// Set the importance of memories
    Weigh {
        /// From 0 to 1
        importance: f64,
        #[command(flatten)]
        paths: Paths,
    },
    /// Show the relations that memories tell of
    Graph {
        /// Only what is near this
        entity: Option<String>,
        /// How many relations away: 2 unless given
        #[arg(long)]
        depth: Option<usize>,
    },
    /// Let the files below a directory be memories; for administrators
    Register {
        /// It is made if it is missing
        path: RemotePath,
        /// What is kept there
        #[arg(long)]
        description: Option<String>,
    },
    /// Let them be plain files again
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
        let set_state = |state| ask!(UpdateMemory { state: Some(state) });
        let set_pinned = |pin| ask!(UpdateMemory { pinned: Some(pin) });
        let (Paths { paths }, change) = match self.action {
            Action::List(listing) => return listing.run(app).await,
            Action::Approve(paths) => (paths, set_state(MemoryState::Active)),
            Action::Hold(paths) => (paths, set_state(MemoryState::Pending)),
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
            app.out
                .show_each(&[client.call(change).await?], |memory, _| memory.cited())?;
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
        report::warn("there is more; name an entity");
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
