//! A [`Volume`](nexus_fuse_engine::Volume) over gRPC, for mounting a zone of a remote node. This
//! crate is meant for users who embed Nexus.
//!
//! Writes to a file are buffered and sent to the node in calls of up to 3 MiB, at the latest when
//! an existing file is read or its size is requested through the same volume. They stay in memory
//! until the node has committed them as a version, and are resent if the node restarts. Calls that
//! get no response are retried for the time given by [`Options::patience`], and then fail with
//! `Unavailable`.
//!
//! | module | purpose |
//! | --- | --- |
//! | `volume` | names, attributes and metadata |
//! | `shared` | the state shared by all callers of a volume |
//! | `directory_cache` | the cache of leased directories |
//! | `leases` | requesting directory leases, and applying their recalls |
//! | `write_behind` | a volume that answers changes below its own directories before the node has them |
//! | `file` | an open file |
//! | `read_ahead` | the bytes that are fetched before they are read |
//! | `content_cache` | the contents of files on the local disk |
//! | `remote_file` | one open of a file by the kernel |
//! | `past` | past states of the zone |
//! | `conflicts` | the conflicts of eventual zones |
//! | `write_ahead_log` | the unflushed writes of a file |
//! | `unsynced` | finding the relaxed changes that a crash of the node has lost |
//! | `losses` | the lost changes that `fsync` has to report |
//! | `covered` | a set of byte ranges |
//! | `locks` | `flock` and `fcntl` locks, which the node holds for all mounts |
//! | `open_files` | the table of open files, their leases and background flushing |
//! | `node_clock` | the node's time, as estimated here |
//! | `retry` | retrying calls with backoff |
//! | `feed` | the change feed, with reconnection |
//! | `convert` | conversions between client and filesystem types |
#![deny(missing_docs)]

mod closing;
mod conflicts;
mod content_cache;
mod convert;
mod covered;
mod directory_cache;
mod feed;
mod file;
mod leases;
mod locks;
mod losses;
mod node_clock;
mod open_files;
mod past;
mod read_ahead;
mod remote_file;
mod retry;
mod shared;
mod unsynced;
mod volume;
mod write_ahead_log;
mod write_behind;

pub use conflicts::conflicts_of;
pub use content_cache::ContentCache;
pub use volume::{Options, RemoteVolume};
pub use write_behind::WriteBehindVolume;
