//! Blobs that lie far away, in a bucket, and nearby as long as they are in use.
//! This crate is meant for users who embed Nexus.
//!
//! [`TieredStore`] stands on two other stores, one near and one far, and on a metastore that says
//! which blob is where. A blob is first written nearby; from there many go to the far store in one
//! object, a pack. What is read comes from nearby, or from its pack and then stays nearby, within a
//! bound.
//!
//! | file | what |
//! | --- | --- |
//! | `driver.rs` | the store: the `ObjectStore` trait and its parts |
//! | `writing.rs`, `reading.rs` | what it does with each part |
//! | `opening.rs` | what an earlier run left: packs, blobs that wait, blobs that are kept |
//! | `owner.rs`, `fencing.rs` | which index owns the far store, and the checks of an open store |
//! | `backlog.rs` | blobs that are nearby only and wait for their pack |
//! | `uploads.rs` | makes packs of them |
//! | `pack.rs` | what a pack looks like |
//! | `index.rs` | which blob is in which pack, in a metastore |
//! | `nearby.rs` | what contents are called nearby, and which are kept there although they are far away |
//! | `scrubbing.rs` | replaces every pack that still holds a deleted blob |
//! | `ending.rs` | work that ends by itself when its caller gives up |
//! | `sweeper.rs` | takes away packs that are dead, and packs anew those that mostly are |
//!
//! [`MovingStore`] (`moving.rs`) is another thing: two stores as one, while what is in the old one moves to
//! the new one.
//!
//! **What a crash leaves.** Nobody is told of a pack before the index has it for good. So one that the index
//! does not know has nothing that counts, also when a bucket completes its upload long after, and the next
//! start lets it go. A blob that waited is found nearby, and waits again. Packs tell what is in them, for a
//! node that has no index of them yet.
#![deny(missing_docs)]

mod backlog;
mod config;
mod driver;
mod ending;
mod error;
mod fencing;
mod index;
mod managed;
mod moving;
mod nearby;
mod opening;
mod owner;
mod pack;
mod reading;
mod scrubbing;
mod sweeper;
mod uploads;
mod writing;

pub use config::{Acknowledge, TieredConfig};
pub use driver::{TieredStats, TieredStore};
pub use moving::{Moved, MovingStore};

#[cfg(test)]
mod tests;
