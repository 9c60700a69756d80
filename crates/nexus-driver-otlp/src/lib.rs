//! Sends traces to an OpenTelemetry collector, using OTLP over HTTP. This crate is internal to
//! Nexus.
//!
//! A finished span is added to a bounded queue, or dropped if the queue is full. A dedicated thread
//! sends the spans, so requests never wait for the collector.
#![deny(missing_docs)]

mod collector;
mod config;
mod driver;
mod error;
#[cfg(test)]
mod tests;

pub use config::OtlpConfig;
pub use driver::{begin_request, end_request, export};
