//! Serves a [`Volume`] over FUSE, wherever its zone is.
//!
//! This crate is internal: programs use `nexus-fuse`. It does not depend on `nexus-fs`, so the
//! command line can mount a remote zone without compiling the filesystem.
//!
//! The kernel's requests come in on a few threads of the `fuser` crate. Each becomes one call
//! of a [`Volume`], which is tried at once on that thread: what is in
//! memory is answered without a detour. What has to wait goes on as a task of the runtime
//! that the mount was started in, and is answered from there. A thread that has answered
//! stays awake for a moment: the next request is often on its way.
//!
//! | file | what |
//! | --- | --- |
//! | `mount` | mounting, unmounting |
//! | `options` | how a zone is mounted |
//! | `volume` | what is mounted: a zone in this process, or elsewhere |
//! | `filesystem`, `replies` | the kernel's requests, one method each |
//! | `agreement` | what is agreed with the kernel at the beginning |
//! | `mounted` | what they work on |
//! | `bridge`, `lookout` | from a request to an answer: tasks, limits, deadlines; waiting for the next |
//! | `names`, `files`, `attributes`, `listing`, `xattrs`, `facts`, `allocate` | what the requests do |
//! | `locks`, `mappings` | `flock` and `fcntl`, among all mounts of a zone |
//! | `second_look` | files that are replaced while somebody opens them |
//! | `history` | what the root does not list: past states under `.nexus/at`, and `/__sys__` |
//! | `callers` | which program asks |
//! | `coherence` | what others change, told to the kernel |
//! | `errno` | what an error is called: the one table |
#![deny(missing_docs)]

mod agreement;
mod allocate;
mod attributes;
mod bridge;
mod callers;
mod coherence;
mod errno;
mod facts;
mod files;
mod filesystem;
mod history;
mod listing;
mod locks;
mod lookout;
mod mappings;
mod mount;
mod mounted;
mod names;
mod options;
mod replies;
mod second_look;
mod volume;
mod xattrs;

pub use mount::Mount;
pub use nexus_types::PastContent;
pub use options::{Locks, Options};
pub use volume::{Caller, Name, PastState, PastVolume, Volume, VolumeFile};
