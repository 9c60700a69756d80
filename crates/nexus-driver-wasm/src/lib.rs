//! Runs Nexus plugins with Wasmtime. A plugin is a WebAssembly component that implements a world
//! in `plugin.wit`. The crate is empty without the feature `engine`. This crate is meant for users
//! who embed Nexus.
#![cfg(feature = "engine")]
#![deny(missing_docs)]

mod call_slots;
mod config;
mod driver;
mod error;
mod world;

#[cfg(test)]
mod tests;

pub use driver::Engine;
