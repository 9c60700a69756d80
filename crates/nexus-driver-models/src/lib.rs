//! Drivers for embedding models in a local folder and, with the feature `endpoint`, for embedding
//! and language models behind an OpenAI-compatible HTTP API. This crate is meant for users who
//! embed Nexus.
//!
//! A model's folder contains `tokenizer.json` and either `model.onnx` (a transformer, which needs
//! the feature `onnx`) or `model.safetensors` (a static model with one vector for each token). This
//! crate never downloads a model.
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
