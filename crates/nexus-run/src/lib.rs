//! A command in a private view of the machine, whose changes are kept or dropped afterwards.
//! This crate is internal to Nexus.
//!
//! The command's root directory is a FUSE filesystem, the *view*. It shows the real files, and over
//! them the *stage*: a map from each path that was changed to what was there and what is there now.
//! The stage is what a journal says, so a run outlives its processes.
//!
//! | file | what |
//! | --- | --- |
//! | `runs`, `run`, `journal` | the runs of a user; one of them; what it stores |
//! | `stage`, `thing`, `files` | what was changed; what can be at a path; the bytes of both sides |
//! | `rules` | what may be done where, also under the other paths of a file |
//! | `session` | one command in a run, from start to end |
//! | `sandbox` | its namespaces and mounts |
//! | `view` | the filesystem that it sees |
//! | `terminal` | its terminal, and questions on the real one |
//! | `requests`, `control` | what is asked of a run, also while a command works in it |
//! | `summary`, `diff`, `log` | what was changed, for people |
//! | `keep` | changes go into the real files, and out again |
//! | `git` | what has to be known of repositories |
#![deny(missing_docs)]

mod clock;
mod control;
mod diff;
mod failure;
mod files;
mod git;
mod journal;
mod keep;
mod log;
mod paths;
mod requests;
mod rules;
mod run;
mod runs;
mod sandbox;
mod session;
mod stage;
mod summary;
mod terminal;
mod thing;
mod view;

pub use diff::FileDiff;
pub use journal::{Fork, Process};
pub use keep::{Conflict, OnConflict, Outcome};
pub use log::Event;
pub use paths::{AnyPath, Places};
pub use requests::{Reply, Request};
pub use rules::{Access, Rule};
pub use run::{Point, Run};
pub use runs::{Listed, Runs, State};
pub use sandbox::become_sandbox;
pub use session::{Ended, Session, pass_on_interrupt};
pub use summary::{Line, Mark, Summary};

/// The variable that names the run to the commands in it.
pub const RUN_VARIABLE: &str = "NEXUS_RUN";
