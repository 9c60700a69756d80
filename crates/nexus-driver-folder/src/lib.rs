//! An [`ExternalStore`](nexus_store_api::ExternalStore) backed by an ordinary local folder, which
//! other programs can continue to use. This crate is meant for users who embed Nexus.
//!
//! | file | contents |
//! | --- | --- |
//! | `config.rs` | [`FolderConfig`], the settings |
//! | `driver.rs` | [`FolderStore`], which implements `ExternalStore` |
//! | `folder.rs` | path resolution that cannot escape from the folder |
//! | `file_stat.rs` | file metadata, and the etag derived from it |
//! | `listing.rs` | paged listings in key order |
//! | `reading.rs` | reads that fail if the file changes |
//! | `draft.rs` | atomic writes through a temporary file |
//! | `moving.rs` | moves of files and directories that replace nothing |
//! | `attributes.rs` | preservation of owner, mode and attributes when a file is replaced |
//! | `os/` | the system calls that differ between Linux and macOS |
//! | `error.rs` | conversion of system errors to Nexus errors |
#![deny(missing_docs)]

mod attributes;
mod config;
mod draft;
mod driver;
mod error;
mod file_stat;
mod folder;
mod listing;
mod moving;
#[cfg_attr(target_os = "linux", path = "os/linux.rs")]
#[cfg_attr(target_os = "macos", path = "os/macos.rs")]
mod os;
mod reading;

pub use config::FolderConfig;
pub use driver::FolderStore;

#[cfg(test)]
mod tests;
