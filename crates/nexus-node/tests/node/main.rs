//! The node as a program and as a library.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod command;
mod config;
mod drivers;
mod embedded;
mod paths;
