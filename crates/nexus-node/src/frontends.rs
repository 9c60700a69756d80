//! Selects the optional front ends of this build: the FUSE mount and the S3 gateway.

#[cfg_attr(
    not(all(feature = "fuse", target_os = "linux")),
    path = "frontends/no_fuse.rs"
)]
mod fuse;

pub(crate) use fuse::{Mount, mount};

/// Adds the S3 gateway to the services of all zones.
#[cfg(feature = "s3-gateway")]
pub(crate) fn add_s3(services: &mut nexus_server::Services) {
    services.s3 = Some(nexus_s3::respond);
}

#[cfg(not(feature = "s3-gateway"))]
pub(crate) fn add_s3(_: &mut nexus_server::Services) {}
