//! The places where a zone meets attached stores and other zones.

pub mod across_zones;
pub(crate) mod attached;
mod in_use;
pub(crate) mod mount_points;
pub mod outages;
pub(crate) mod split;
mod transfer_hooks;
