//! The parts of the `nexus` command. This crate is internal to Nexus.
//!
//! [`Cli`] is what was typed, [`run`] does it. A command is an arguments struct with a `run`
//! method in the file of its group under `commands`; what several share — copying trees,
//! the archive format, output — lies beside them.

mod app;
pub mod archive;
mod args;
mod commands;
mod connection;
mod etag;
mod exit;
mod format;
mod habits;
mod help;
mod invocation;
mod io;
mod json;
mod known_nodes;
mod location;
mod modes;
mod node_program;
mod output;
mod password;
mod patterns;
mod points;
mod profile;
mod report;
mod run;
mod shared_args;
mod style;
mod synonyms;
mod terminal;
mod times;
mod transfer;
mod usage;
mod user_files;
mod zones;

pub use app::App;
pub use args::Cli;
pub use connection::{Connection, Extras};
pub use exit::Exit;
pub use output::Output;
pub use run::run;
pub use style::has_colors;
