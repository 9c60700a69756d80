//! Models: embedders in a folder, and with the feature `endpoint` those and language models behind HTTP.
//! This crate is meant for users who embed Nexus.
//!
//! A folder has `tokenizer.json`, and `model.onnx` (a transformer, with the feature `onnx`) or `model.safetensors` (a
//! vector for each token). Nothing is ever downloaded.
#![deny(missing_docs)]

mod config;
mod driver;
#[cfg(feature = "endpoint")]
mod endpoint;
mod error;
mod files;
#[cfg(feature = "endpoint")]
mod rate_limit;
mod table;
#[cfg(feature = "onnx")]
mod transformer;

#[cfg(test)]
mod tests;

pub use config::EndpointConfig;
pub use driver::{Opening, at_endpoint, in_folder, language_model};
