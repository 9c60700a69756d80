//! Which doors this build has beside those on the network: the mount.

#[cfg_attr(not(feature = "door-fuse"), path = "doors/no_fuse.rs")]
mod fuse;

pub(crate) use fuse::{Mount, mount};
