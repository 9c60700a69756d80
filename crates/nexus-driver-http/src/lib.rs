//! An HTTP client for URLs that users supply. It connects only to the hosts that the node's
//! operator allows. This crate is meant for users who embed Nexus.
#![deny(missing_docs)]

mod address;
mod config;
mod driver;
mod error;

#[cfg(test)]
mod tests;

pub use config::AllowedHosts;
pub use driver::GuardedClient;
