//! The engine for relationship-based access control, which computes permissions from relationships
//! and a schema. This crate is internal to Nexus.
//!
//! The crate is pure: no result depends on I/O, a clock or randomness. The caller stores the text
//! of the [`Schema`] and the [`Tuple`]s, builds an [`Engine`] from them, and applies each change to
//! it. A change always takes effect for the next check. [`Files`] is an engine with the default
//! schema, and is fast enough for a filesystem to query on every access.
//!
//! ```
//! use nexus_kernel::{Revision, Timestamp};
//! use nexus_relations::{Change, Decision, Engine, Question, Schema};
//!
//! let schema = Schema::parse(
//!     "definition user {}
//!      definition folder {
//!          relation parent: folder
//!          relation viewer: user
//!          permission view = viewer + parent->view
//!      }",
//! )?;
//! let mut engine = Engine::new(schema);
//! engine.apply(Revision(1), &[
//!     Change::Write("folder:plans#parent@folder:work".parse()?),
//!     Change::Write("folder:work#viewer@user:ann".parse()?),
//! ])?;
//! let question = Question::new("folder:plans".parse()?, "view", "user:ann".parse()?, Timestamp::EPOCH);
//! assert_eq!(engine.check(&question)?, Decision::Yes);
//! # Ok::<(), nexus_kernel::Error>(())
//! ```

#![deny(missing_docs)]

mod budget;
mod caveat;
mod check;
mod engine;
mod expand;
mod explain;
mod files;
mod graph;
mod list;
mod page;
mod read;
#[cfg(test)]
mod reference;
mod schema;
mod solver;
mod store;
mod text;
mod tuple;

pub use budget::STEPS_MAX;
pub use check::{Asker, Decision, Question};
pub use engine::{Change, Engine};
pub use expand::Expansion;
pub use explain::{Explanation, Obstacle};
pub use files::{Access, FILES_SCHEMA, Files, Loader, Principal, Rights};
pub use list::{Subjects, SubjectsQuestion};
pub use page::{Page, Paging};
pub use read::Filter;
pub use schema::{SCHEMA_BYTES_MAX, Schema};
pub use text::{ID_BYTES_MAX, NAME_BYTES_MAX};
pub use tuple::{Condition, EVERYONE, Facts, Object, Subject, Tuple};
