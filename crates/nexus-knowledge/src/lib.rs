//! Where it is written, and what was learned: search, memories, trajectories, playbooks, skills and contexts.
//! This crate is meant for users who embed Nexus.
//!
//! All of these are files, read and written with the caller's own [`Session`]. So they have versions, rights and undo, and
//! nothing here decides who may do what. The one thing beside the files is the index, which is made of them alone.
#![deny(missing_docs)]

use std::path::PathBuf;
use std::sync::Arc;

use nexus_fs::{Session, Zone};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Entropy, LanguageModel, ServiceRows};
use nexus_store_api::DerivedStore;
use parking_lot::Mutex;
use tokio::task::JoinSet;

mod context;
mod files;
mod index;
mod meanings;
mod memories;
mod note;
mod parser;
mod personal;
pub mod playbooks;
mod reflection;
mod room;
mod search;
pub mod skills;
mod texts;
mod tokens;
mod trajectories;
mod wording;

pub use meanings::Meanings;
pub use parser::{PARSE_COMMAND, PARSER_BYTES_MAX, PARSER_TIME_MAX, parse_standard_input};

use index::Index;
use parser::Parser;
use room::Room;
use texts::Texts;

/// What the zones of a node have in common for this.
#[derive(Clone)]
#[non_exhaustive]
pub struct Means {
    /// Names of directories that are not searched.
    pub skipped: Vec<String>,
    /// Without it, search goes by words alone.
    pub meanings: Option<Arc<Meanings>>,
    /// Without it, nothing reflects.
    pub model: Option<Arc<dyn LanguageModel>>,
    parser: Arc<Parser>,
    room: Arc<Room>,
    /// Apart, so that no question about the past keeps a file of today out of the index.
    room_for_the_past: Arc<Room>,
    entropy: Arc<dyn Entropy>,
}

impl Means {
    /// `parser` is a program that answers [`PARSE_COMMAND`] with [`parse_standard_input`]. All indexes together take at most
    /// `memory_bytes`, and half as much again while the past is searched.
    #[must_use]
    pub fn new(parser: PathBuf, memory_bytes: u64, entropy: Arc<dyn Entropy>) -> Self {
        Self {
            skipped: Vec::new(),
            meanings: None,
            model: None,
            parser: Arc::new(Parser::new(parser)),
            room: Arc::new(Room::new(memory_bytes)),
            room_for_the_past: Arc::new(Room::new(memory_bytes / 2)),
            entropy,
        }
    }
}

/// Who asks.
pub struct Asker {
    /// The files as they see them.
    pub files: Session,
    /// The user that they are, or whose agent.
    pub user: Option<String>,
}

/// The service of one zone. It costs nothing until it is first asked.
#[derive(nexus_macros::SendSync)]
pub struct Knowledge {
    index: Arc<Index>,
    /// The registered directories of memories.
    directories: Arc<dyn ServiceRows>,
    /// Held from looking for a duplicate until the memory is written.
    remembering: tokio::sync::Mutex<()>,
    /// None once it is closed.
    tasks: Mutex<Option<JoinSet<()>>>,
}

#[compile_once]
impl Knowledge {
    /// Without a store, documents are parsed and vectors made anew after each start.
    #[must_use]
    pub fn new(zone: &Zone, means: Means, store: Option<Arc<dyn DerivedStore>>) -> Self {
        let texts = Texts::new(Arc::clone(&means.parser), store);
        Self {
            index: Arc::new(Index::new(zone.session(Context::system()), means, texts)),
            directories: zone
                .settings()
                .rows(memories::SERVICE)
                .expect("a zone has rows of services"),
            remembering: tokio::sync::Mutex::default(),
            tasks: Mutex::new(Some(JoinSet::new())),
        }
    }

    /// Begins to index, unless it has.
    ///
    /// # Errors
    ///
    /// `Unavailable` once it is closed.
    pub fn start(&self) -> Result<()> {
        let mut tasks = self.tasks.lock();
        let tasks = tasks
            .as_mut()
            .ok_or_else(|| Error::unavailable("the zone is closing; ask again"))?;
        if tasks.is_empty() {
            self.index.spawn_on(tasks);
            tasks.spawn(memories::forget_what_expires(
                Arc::clone(&self.index),
                Arc::clone(&self.directories),
            ));
        }
        Ok(())
    }

    /// Returns when nothing of it runs any more.
    pub async fn close(&self) {
        let tasks = self.tasks.lock().take();
        tasks.unwrap_or_default().shutdown().await;
    }
}

/// An error in one line, for a list of what went wrong.
fn why(error: &Error) -> String {
    let facts: Vec<_> = error
        .context()
        .iter()
        .filter(|(name, _)| *name != "path")
        .map(|(name, value)| format!("{name}: {value}"))
        .collect();
    match facts.is_empty() {
        true => error.message().to_owned(),
        false => format!("{} ({})", error.message(), facts.join(", ")),
    }
}

/// A number that may be left out, and has a bound.
fn bounded(name: &'static str, given: Option<usize>, usual: usize, most: usize) -> Result<usize> {
    match given.unwrap_or(usual) {
        number if (1..=most).contains(&number) => Ok(number),
        number => Err(Error::invalid(format!("`{name}` is from 1 to {most}")).with(name, number)),
    }
}

/// A number from 0 to 1.
fn check_share(name: &'static str, given: Option<f64>) -> Result<()> {
    match given.filter(|number| !(0.0..=1.0).contains(number)) {
        Some(number) => Err(Error::invalid(format!("`{name}` is from 0 to 1")).with(name, number)),
        None => Ok(()),
    }
}

/// Does what takes long where it holds up no other request.
async fn computed<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|why| {
        Error::invalid("the node failed at this, which is a bug; please report it")
            .with("cause", why)
    })
}
