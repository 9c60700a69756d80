//! Replaces the FUSE front end in a build without the feature `fuse`. Mounting returns an
//! error.

use std::convert::Infallible;
use std::path::Path;

use nexus_config::MountConfig;
use nexus_host::OpenNode;
use nexus_kernel::{Error, Result};
use nexus_server::{App, Services};
use nexus_service_api::Context;

pub(crate) struct Mount(Infallible);

pub(crate) async fn mount(
    _: &OpenNode,
    _: Context,
    config: &MountConfig,
    _: bool,
    _: Option<&Path>,
    _: Option<(App, Services)>,
) -> Result<Mount> {
    let message = match cfg!(target_os = "linux") {
        true => "this build has no FUSE support; rebuild it with --features fuse",
        false => {
            "mounts need Linux; to work on a node's files in an ordinary folder, use `nexus folder`"
        }
    };
    Err(Error::unsupported(message).with("directory", config.directory.display()))
}

impl Mount {
    pub(crate) fn directory(&self) -> &Path {
        match self.0 {}
    }

    pub(crate) async fn ended(&mut self) {
        match self.0 {}
    }

    pub(crate) async fn unmount(self, _: bool) -> Result<()> {
        match self.0 {}
    }
}
