//! Sends traces to an OpenTelemetry collector, by OTLP over HTTP. This crate is internal to Nexus.
//!
//! A span that ends goes into a bounded queue, or is dropped if that is full. A thread of its own sends them, so no
//! request waits for the collector.
#![deny(missing_docs)]

mod collector;
mod config;
mod driver;
mod error;
#[cfg(test)]
mod tests;

pub use config::OtlpConfig;
pub use driver::{begin_request, end_request, export};
