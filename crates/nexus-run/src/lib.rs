//! Implements `nexus run`: runs a command in a private view of the machine and stages its changes,
//! which the user then keeps or drops. This crate is internal to Nexus.
//!
//! The command's root directory is a FUSE filesystem, the *view*. It shows the *real files*, which
//! are the files outside the run, overlaid with the *stage*: a map from each changed path to its
//! original and current state. The stage is rebuilt from the run's journal, so a run outlives its
//! processes. A *point* is a checkpoint of the stage that the run can go back to.
//!
//! | module | purpose |
//! | --- | --- |
//! | `runs`, `run`, `journal` | a user's runs; one run; its stored records |
//! | `stage`, `file_state`, `files` | staged changes; the state of one path; real and staged contents |
//! | `rules` | access rules, including other paths that lead to the same file |
//! | `session` | running one command from start to end |
//! | `sandbox` | the command's namespaces and mounts |
//! | `view` | the filesystem that the command sees |
//! | `terminal` | the command's pseudo-terminal, and permission prompts |
//! | `requests`, `control`, `tunnel`, `mailbox` | requests to a run, also while a command is running in it |
//! | `network`, `controls` | rules for hosts, secrets and published ports; these and the limits as flags |
//! | `summary`, `review`, `diff`, `warnings`, `log` | reports of the changes |
//! | `keep` | writing changes to the real files, and undoing that |
//! | `dropping`, `reviewer` | discarding some changes; reviewing a run file by file |
//! | `moves` | keeping or dropping both ends of a move |
//! | `git` | a consistent view of git repositories, and merging them |
//! | `databases`, `sqlite` | the same for SQLite databases |
//! | `agents` | which files are an agent's own state, and not its work |
//! | `in_place` | runs without a view, whose commands change the real files |
#![deny(missing_docs)]

mod agents;
mod clock;
mod control;
mod controls;
mod databases;
mod diff;
mod dropping;
mod failure;
mod file_state;
mod files;
mod git;
mod in_place;
mod journal;
mod keep;
mod log;
mod mailbox;
mod moves;
mod network;
mod node_program;
mod paths;
mod requests;
mod review;
mod reviewer;
mod rules;
mod run;
mod runs;
mod sandbox;
mod session;
mod sqlite;
mod stage;
mod summary;
mod terminal;
mod tunnel;
mod view;
mod warnings;

pub use controls::{Controls, Limits};
pub use diff::{FileDiff, Readable};
pub use dropping::Dropped;
pub use in_place::BASELINE_BYTES_MAX;
pub use journal::{Fork, Process};
pub use keep::{Conflict, KeepOptions, OnConflict, Outcome, Picked};
pub use log::Event;
pub use network::publishing::Published;
pub use network::rules::{HostPattern, HostRule, NetworkMode, Permission};
pub use network::secrets::Secret;
pub use network::traffic::Traffic;
pub use node_program::find_node;
pub use paths::{AnyPath, Places};
pub use requests::{Reply, Request};
pub use review::{DiffOptions, Omitted, Review};
pub use reviewer::{Overview, Reviewer};
pub use rules::{Access, Rule};
pub use run::{Point, Run};
pub use runs::{Listed, Runs, State};
pub use sandbox::become_sandbox;
pub use sandbox::channel::NO_NAMESPACES;
pub use session::job::become_job;
pub use session::{Ended, Session, pass_on_interrupt};
pub use summary::{Line, Mark, Summary};

/// The environment variable that gives the commands in a run the run's name.
pub const RUN_VARIABLE: &str = "NEXUS_RUN";

/// The folder of the keys that `nexus mcp install` creates, inside the user's configuration folder.
pub const MCP_KEYS: &str = "mcp-keys";
