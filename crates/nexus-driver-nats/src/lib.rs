//! A topic on a subject of NATS JetStream. The stream that stores the subject is its owner's to make.
//! This crate is meant for users who embed Nexus.
#![deny(missing_docs)]

mod config;
mod driver;
mod error;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

#[cfg(test)]
mod tests;

pub use driver::connect;
