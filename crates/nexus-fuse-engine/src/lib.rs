//! Serves a [`Volume`] over FUSE, whether its zone is in this process or on a remote node.
//!
//! This crate is internal: programs use `nexus-fuse`. It does not depend on `nexus-fs`, so the
//! command line can mount a remote zone without compiling the filesystem.
//!
//! The kernel's requests arrive on a few threads of the `fuser` crate. Each request becomes a call
//! of a [`Volume`], which is first polled on that thread, so that data in memory is returned
//! without a thread switch. A call that has to wait continues as a task of the runtime in which the
//! mount was started, and replies from there. After replying, a thread polls briefly for the next
//! request before it sleeps.
//!
//! | module | purpose |
//! | --- | --- |
//! | `mount`, `mount_table` | mounting and unmounting; the kernel's list of mounts |
//! | `options` | mount options |
//! | `volume` | the interface to a local or remote zone |
//! | `filesystem`, `replies` | one method for each FUSE request, and the replies |
//! | `negotiation` | the capabilities negotiated with the kernel |
//! | `mounted` | the state that all requests share |
//! | `bridge`, `request_poller` | tasks, limits and deadlines; polling for the next request |
//! | `names`, `files`, `attributes`, `listing`, `xattrs`, `facts`, `allocate` | the request handlers |
//! | `set_ids` | clearing the set-user-ID and set-group-ID bits |
//! | `locks`, `mappings` | `flock` and `fcntl` locks shared by all mounts of a zone |
//! | `stale_retry`, `kernel_names` | paths that have changed since the kernel cached them |
//! | `history` | the unlisted directories `.nexus/at`, `.nexus/conflicts` and `/__sys__` |
//! | `zones` | the zones that are mounted inside the zone |
//! | `callers` | identifying the calling program |
//! | `coherence` | invalidating the kernel's caches after changes made elsewhere |
//! | `errno` | mapping errors to error numbers |
#![deny(missing_docs)]

mod allocate;
mod attributes;
mod bridge;
mod callers;
mod coherence;
mod credentials;
mod errno;
mod facts;
mod files;
mod filesystem;
mod history;
mod kernel_names;
mod listing;
mod locks;
mod mappings;
mod mount;
mod mount_table;
mod mounted;
mod names;
mod negotiation;
mod options;
mod replies;
mod request_poller;
mod set_ids;
mod stale_retry;
mod volume;
mod xattrs;
mod zones;

pub use mount::{Mount, NO_FUSE};
pub use mount_table::{MountEntry, MountTable};
#[doc(hidden)]
pub use nexus_types::Conflicts;
pub use nexus_types::PastContent;
pub use options::{Locks, Options};
#[doc(hidden)]
pub use request_poller::RequestPoller;
pub use volume::{
    Caller, Coverage, MountedVolume, Name, PastState, PastVolume, RenameAcross, Volume, VolumeFile,
};
