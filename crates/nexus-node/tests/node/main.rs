//! Integration tests of the node, both as an executable and as a library.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod command;
mod config;
mod drivers;
mod embedded;
mod paths;
