//! The parts of a node that depend on neither the filesystem nor a driver: its data folder, TLS
//! certificate, logging and process set-up, and helpers that work with any store. This crate is
//! internal to Nexus.
#![deny(missing_docs)]

pub mod address;
pub mod catalog;
pub mod certificate;
pub mod confinement;
pub mod data_folder;
pub mod folders;
pub mod guards;
pub mod logging;
pub mod managed;
pub mod probe;
pub mod process;
pub mod store_uri;
