//! Selects the optional front ends of this build. The only one that is not a network protocol is
//! the FUSE mount.

#[cfg_attr(not(feature = "door-fuse"), path = "frontends/no_fuse.rs")]
mod fuse;

pub(crate) use fuse::{Mount, mount};
