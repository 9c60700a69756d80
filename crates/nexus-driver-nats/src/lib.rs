//! Publishes messages to a NATS JetStream subject. The driver does not create the stream that
//! stores the subject; the stream must already exist. This crate is meant for users who embed
//! Nexus.
#![deny(missing_docs)]

mod config;
mod driver;
mod error;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

#[cfg(test)]
mod tests;

pub use driver::connect;
