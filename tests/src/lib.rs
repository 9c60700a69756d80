//! The harness for end-to-end tests. It starts the real `nexus-node`, drives it through the real
//! `nexus` command and the network protocols, and then stops or kills it.
//!
//! The harness never relies on a fixed delay. It waits for a line of output, a process exit or a
//! response, and every wait has a timeout. When a wait for a process fails, the panic message
//! includes everything that the process printed.

mod cli;
mod cluster;
pub mod http;
mod mounted;
mod node;
pub mod places;
mod polling;
mod process;
mod random;
mod shell;
mod sites;
mod tools;

pub use cli::Cli;
pub use cluster::{Cluster, new_host};
pub use http::Http;
pub use mounted::Mounted;
pub use node::{Home, Node};
pub use polling::Polling;
pub use process::{Process, WAIT_MAX};
pub use random::{Random, widened};
pub use shell::{WORK_MAX, run, sh};
pub use sites::Sites;
pub use tools::{binary, client_tool, installed_tools, python_with_client, ripgrep, suite};
