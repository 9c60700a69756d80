//! Plugins as WebAssembly components of the world in `plugin.wit`, run by wasmtime. All of it needs the feature `engine`.
//! This crate is meant for users who embed Nexus.
#![cfg(feature = "engine")]
#![deny(missing_docs)]

mod config;
mod driver;
mod error;
mod turns;
mod world;

#[cfg(test)]
mod tests;

pub use driver::Engine;
