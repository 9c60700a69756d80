//! What a node needs from the operating system: its data folder, certificate, log and signals. This
//! crate is internal to Nexus.
#![deny(missing_docs)]

pub mod certificate;
#[cfg_attr(not(target_os = "linux"), path = "no_confinement.rs")]
pub mod confinement;
pub mod data_folder;
pub mod folders;
pub mod logging;
pub mod probe;
pub mod process;

// Former paths, kept for compatibility.
#[doc(hidden)]
pub use nexus_store_api::{address, catalog, guards, opened as managed, store_uri};
