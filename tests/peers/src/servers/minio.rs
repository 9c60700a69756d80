//! Starts MinIO on one folder.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use tempfile::TempDir;

use super::new_address;
use crate::http::Connection;
use crate::load::{Client, Store};
use crate::process::Process;
pub(crate) use crate::signer::BUCKET;
use crate::signer::Signer;
use crate::site::Site;

pub(crate) const USER: &str = "benchmark";
pub(crate) const PASSWORD: &str = "benchmark-password";

pub(crate) struct Minio {
    pub(crate) address: SocketAddr,
    pub(crate) signer: Box<Signer>,
    _process: Process,
    folder: TempDir,
}

impl Minio {
    /// Starts the server and creates [`BUCKET`].
    pub(crate) fn start(site: &Site) -> Result<Self> {
        let (folder, address) = (site.scratch()?, new_address());
        let signer = Signer::new(site, address, USER, PASSWORD)?;
        let mut command = site.installed("minio");
        command.envs([
            ("MINIO_ROOT_USER", USER),
            ("MINIO_ROOT_PASSWORD", PASSWORD),
            ("MINIO_UPDATE", "off"),
            ("MINIO_CALLHOME_ENABLE", "off"),
            ("MINIO_BROWSER", "off"),
        ]);
        command.args(["server", "--address", &address.to_string()]);
        let mut process = Process::start(&site.logs(), "minio", command.arg(folder.path()))?;
        let create = signer.request("PUT", "", &[]);
        process.wait_until(|_| Connection::open(address)?.send(&create))?;
        Ok(Self {
            address,
            signer: Box::new(signer),
            _process: process,
            folder,
        })
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }
}

impl Store for Minio {
    fn put(&self, name: &str, value: &[u8]) -> Vec<u8> {
        self.signer.put(name, value)
    }

    fn connect(&self) -> Result<Client> {
        self.signer.connect()
    }
}
