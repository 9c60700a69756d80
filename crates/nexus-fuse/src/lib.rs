//! Mounts a zone as a directory of the operating system, through FUSE. This crate is meant for
//! users.
//!
//! A [`Mount`] serves a [`Volume`]: a [`LocalVolume`] for a zone in this process, or the volume of
//! `nexus-remote` for a zone on another node.
#![deny(missing_docs)]

mod local;
mod local_past;

pub use local::{EnterZone, LocalVolume};
pub use nexus_fuse_engine::{
    Caller, Locks, Mount, MountedVolume, Name, Options, PastContent, PastState, PastVolume, Volume,
    VolumeFile,
};
