//! The harness of the tests of the whole: it starts the real `nexus-node`, drives it through the
//! real `nexus` command and over the wire, and stops it, gently or not.
//!
//! Nothing here waits for a time: it waits for a line of output, for the end of a process or for an
//! answer, for so long and no longer, and a wait that fails shows all that the process said.

mod cli;
mod cluster;
pub mod http;
mod mounted;
mod node;
mod polling;
mod process;
mod random;
mod shell;
mod tools;

pub use cli::Cli;
pub use cluster::Cluster;
pub use http::Http;
pub use mounted::Mounted;
pub use node::{Home, Node};
pub use polling::Polling;
pub use process::{Process, WAIT_MAX};
pub use random::{Random, widened};
pub use shell::{WORK_MAX, run, sh};
pub use tools::{binary, installed_tools, python_with_client, ripgrep, suite};
