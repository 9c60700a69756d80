//! Synchronises the sites of a zone in eventual mode. This crate is internal to Nexus.
//!
//! Each site has an ordinary zone. [`ZoneSync`] reads that zone's operation log, numbers the changes,
//! and applies those of the other sites as ordinary commits.
//!
//! | modules | purpose |
//! | --- | --- |
//! | `vector`, `appends`, `records`, `messages` | What is stored and sent |
//! | `rules` | Which versions of a path survive, and which of them wins |
//! | `units` | Repositories and databases, whose files share one row |
//! | `engine`, `store` | The algorithm, without tasks or a network, and the interface to its storage |
//! | `zone` | That storage on a real zone |
//! | `service` | The tasks, the transfer of contents, the status, the conflicts, and the rules that travel beside the files |
#![deny(missing_docs)]

mod appends;
mod engine;
mod messages;
mod records;
mod rules;
mod service;
mod store;
#[cfg(test)]
mod tests;
mod units;
mod vector;
mod zone;

pub use service::ZoneSync;
