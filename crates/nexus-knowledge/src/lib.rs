//! Search, memories, trajectories, playbooks, skills and prompt contexts for AI agents, built on
//! the files of a zone. This crate is meant for users who embed Nexus.
//!
//! All data is stored in ordinary files, which are read and written through the caller's own
//! [`Session`]. Versions, permissions and undo therefore apply as they do to any file, and access
//! control is left to the zone. The search index is derived entirely from the files.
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

mod budget;
mod context;
mod duplicates;
mod files;
mod index;
mod lazy_embedder;
mod memories;
mod note;
mod parser;
mod personal;
pub mod playbooks;
mod reflection;
mod search;
pub mod skills;
mod texts;
mod tokens;
mod trajectories;

pub use lazy_embedder::LazyEmbedder;
pub use parser::{PARSE_COMMAND, PARSER_BYTES_MAX, PARSER_TIME_MAX, parse_standard_input};

// The names under which these types were first released.
#[doc(hidden)]
pub use self::{Dependencies as Means, LazyEmbedder as Meanings, Requester as Asker};

use budget::MemoryBudget;
use index::Index;
use parser::Parser;
use texts::Texts;

/// The settings, models and memory budget that the [`Knowledge`] services of all zones on a node
/// share.
#[derive(Clone)]
#[non_exhaustive]
pub struct Dependencies {
    /// The names of directories that are excluded from search.
    pub skipped: Vec<String>,
    /// The embedding model. Without one, search uses keywords only.
    pub meanings: Option<Arc<LazyEmbedder>>,
    /// The language model. Without one, [`Knowledge::reflect`] fails.
    pub model: Option<Arc<dyn LanguageModel>>,
    parser: Arc<Parser>,
    room: Arc<MemoryBudget>,
    /// A separate budget, so that searching a past revision cannot keep current files out of the
    /// index.
    history_budget: Arc<MemoryBudget>,
    entropy: Arc<dyn Entropy>,
}

impl Dependencies {
    /// Creates dependencies with no models and no excluded directories.
    ///
    /// `parser` is a program that calls [`parse_standard_input`] when its first argument is
    /// [`PARSE_COMMAND`]. All indexes together use at most `memory_bytes`, plus up to half as much
    /// again while past revisions are searched.
    #[must_use]
    pub fn new(parser: PathBuf, memory_bytes: u64, entropy: Arc<dyn Entropy>) -> Self {
        Self {
            skipped: Vec::new(),
            meanings: None,
            model: None,
            parser: Arc::new(Parser::new(parser)),
            room: Arc::new(MemoryBudget::new(memory_bytes)),
            history_budget: Arc::new(MemoryBudget::new(memory_bytes / 2)),
            entropy,
        }
    }
}

/// The caller of a request.
pub struct Requester {
    /// The caller's handle on the zone.
    pub files: Session,
    /// The user who is calling, or on whose behalf the calling agent acts.
    pub user: Option<String>,
}

/// The search and memory service of one zone. It builds no index and runs no tasks until it is
/// first used.
#[derive(nexus_macros::SendSync)]
pub struct Knowledge {
    index: Arc<Index>,
    /// The directories that are registered as containing memories.
    directories: Arc<dyn ServiceRows>,
    /// Held from the search for a duplicate until the new memory is written.
    remembering: tokio::sync::Mutex<()>,
    /// The background tasks, or `None` after the service has been closed.
    tasks: Mutex<Option<JoinSet<()>>>,
}

#[compile_once]
impl Knowledge {
    /// Creates the service for a zone. `store` caches parsed texts and vectors. Without it, they
    /// are computed again after every restart.
    #[must_use]
    pub fn new(
        zone: &Zone,
        dependencies: Dependencies,
        store: Option<Arc<dyn DerivedStore>>,
    ) -> Self {
        let texts = Texts::new(Arc::clone(&dependencies.parser), store);
        Self {
            index: Arc::new(Index::new(
                zone.session(Context::system()),
                dependencies,
                texts,
            )),
            directories: zone
                .settings()
                .rows(memories::SERVICE)
                .expect("a zone provides service rows"),
            remembering: tokio::sync::Mutex::default(),
            tasks: Mutex::new(Some(JoinSet::new())),
        }
    }

    /// Starts indexing in the background. Does nothing if indexing has already started.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the service has been closed.
    pub fn start(&self) -> Result<()> {
        let mut tasks = self.tasks.lock();
        let tasks = tasks
            .as_mut()
            .ok_or_else(|| Error::unavailable("the zone is closing; try again"))?;
        if tasks.is_empty() {
            self.index.spawn_on(tasks);
            tasks.spawn(memories::erase_expired_periodically(
                Arc::clone(&self.index),
                Arc::clone(&self.directories),
            ));
        }
        Ok(())
    }

    /// Stops all background tasks, and waits until they have ended.
    pub async fn close(&self) {
        let tasks = self.tasks.lock().take();
        tasks.unwrap_or_default().shutdown().await;
    }
}

/// Formats an error as one line, without its path, for use in a list of problems.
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

/// Returns `given`, or the default `usual`, after checking that it is between 1 and `most`.
fn bounded(name: &'static str, given: Option<usize>, usual: usize, most: usize) -> Result<usize> {
    match given.unwrap_or(usual) {
        number if (1..=most).contains(&number) => Ok(number),
        number => {
            Err(Error::invalid(format!("`{name}` must be between 1 and {most}")).with(name, number))
        }
    }
}

/// Checks that an optional number is between 0 and 1.
fn check_fraction(name: &'static str, given: Option<f64>) -> Result<()> {
    match given.filter(|number| !(0.0..=1.0).contains(number)) {
        Some(number) => {
            Err(Error::invalid(format!("`{name}` must be between 0 and 1")).with(name, number))
        }
        None => Ok(()),
    }
}

/// Runs CPU-intensive work on the blocking thread pool.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|why| {
        Error::invalid("an internal task failed, which is a bug; please report it")
            .with("cause", why)
    })
}
