//! Starts unison's socket server, and builds its client.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::new_address;
use crate::process::Process;
use crate::site::Site;

pub(crate) struct Unison {
    address: SocketAddr,
    _server: Process,
    /// Holds the archives of both sides, so that each server starts without any.
    home: TempDir,
}

impl Unison {
    pub(crate) fn start(site: &Site) -> Result<Self> {
        let (home, address) = (site.scratch()?, new_address());
        let mut command = site.command("unison");
        command.env("UNISON", home.path().join("server"));
        command.arg("-socket").arg(address.port().to_string());
        command.arg("-listen").arg(address.ip().to_string());
        let mut server = Process::start(&site.logs(), "unison", &mut command)?;
        server.wait_until(|server| {
            let is_listening = server.printed().contains("server started");
            is_listening.then_some(()).context("it does not listen")
        })?;
        Ok(Self {
            address,
            _server: server,
            home,
        })
    }

    /// Builds one pass between the folder `local` and the server's folder `remote`.
    pub(crate) fn pass(&self, site: &Site, local: &Path, remote: &Path) -> Command {
        let mut command = site.command("unison");
        command.env("UNISON", self.home.path().join("client"));
        let remote = format!("socket://{}/{}", self.address, remote.display());
        command.arg(local).arg(remote);
        command.args(["-batch", "-auto", "-silent"]);
        command
    }
}
