//! A plain local folder as an [`ExternalStore`](nexus_store_api::ExternalStore), which its owners and
//! their programs go on using. This crate is meant for users who embed Nexus.
//!
//! | file | what |
//! | --- | --- |
//! | `config.rs` | [`FolderConfig`]: which folder |
//! | `driver.rs` | [`FolderStore`], the `ExternalStore` |
//! | `folder.rs` | the open folder, which no key leaves, and what is at a key |
//! | `facts.rs` | what is known of a file, and the etag made of it |
//! | `listing.rs` | pages in the order of keys, from directories that have none |
//! | `reading.rs` | the bytes of a file, as long as nobody changes them |
//! | `draft.rs` | a file that is not there yet: written, flushed, put in its place |
//! | `attributes.rs` | what a file keeps when its content is replaced |
//! | `error.rs` | from the system's errors to the kernel's |
#![deny(missing_docs)]

mod attributes;
mod config;
mod draft;
mod driver;
mod error;
mod facts;
mod folder;
mod listing;
mod reading;

pub use config::FolderConfig;
pub use driver::FolderStore;

#[cfg(test)]
mod tests;
