//! A zone on a node elsewhere, as a mount needs it: a [`Volume`](nexus_fuse_engine::Volume) over gRPC.
//! This crate is meant for users who embed Nexus.
//!
//! What is written to a file gathers here and goes to the node in calls of a megabyte, at the
//! latest when somebody reads it, or asks for its size, through the same volume. It is kept until
//! the node has made it a version: a node that is killed and started again is sent it once more.
//! Calls that the node does not answer are made again until the volume's patience ends; then they
//! fail as `Unavailable`.
//!
//! | file | what |
//! | --- | --- |
//! | `volume` | names, attributes, metadata |
//! | `shared` | what all who use a volume share |
//! | `filling` | what is known of directories that the mount is filling |
//! | `file` | an open file |
//! | `remote_file` | the same, as the kernel has it |
//! | `past` | past states of the zone |
//! | `journal` | what was written to it and is not flushed |
//! | `locks` | `flock` and `fcntl`, which the node keeps for all mounts |
//! | `open_files` | which files are open: leases, and who has something to send |
//! | `patience` | calls made again |
//! | `feed` | the change feed, over lost connections |
//! | `convert` | between the client's types and the filesystem's |
#![deny(missing_docs)]

mod convert;
mod feed;
mod file;
mod filling;
mod journal;
mod locks;
mod open_files;
mod past;
mod patience;
mod remote_file;
mod shared;
mod volume;

pub use volume::{Options, RemoteVolume};
