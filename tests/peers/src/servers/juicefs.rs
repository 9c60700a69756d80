//! Creates a JuiceFS volume, with its metadata in Redis and its data in MinIO or a local folder.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::minio::{self, Minio};
use super::new_address;
use crate::process::{Process, output};
use crate::site::Site;

pub(crate) struct JuiceFs {
    pub(crate) redis: SocketAddr,
    pub(crate) minio: Option<Minio>,
    _redis: Process,
    folder: TempDir,
}

impl JuiceFs {
    /// Starts the servers. `appendfsync` is Redis's setting: `everysec` or `always`.
    pub(crate) fn start(site: &Site, appendfsync: &str, on_minio: bool) -> Result<Self> {
        let (folder, redis) = (site.scratch()?, new_address());
        let port = redis.port().to_string();
        let mut command = site.installed("redis-server");
        command.args(["--bind", "127.0.0.1", "--port", &port, "--save", ""]);
        command.args(["--appendonly", "yes", "--appendfsync", appendfsync]);
        let mut process = Process::start(
            &site.logs(),
            "redis",
            command.arg("--dir").arg(folder.path()),
        )?;
        process.wait_until(|_| {
            let mut client = site.installed("redis-cli");
            let setting = output(client.args(["-p", &port, "config", "get", "appendfsync"]))?;
            ensure!(setting.contains(appendfsync), "Redis reports {setting}");
            Ok(())
        })?;
        let volume = Self {
            redis,
            minio: on_minio.then(|| Minio::start(site)).transpose()?,
            _redis: process,
            folder,
        };
        let formatted = volume.format(site);
        formatted.context("could not create a JuiceFS volume")?;
        Ok(volume)
    }

    fn format(&self, site: &Site) -> Result<()> {
        let mut command = site.juicefs();
        command.args(["--no-agent", "format"]);
        if let Some(minio) = &self.minio {
            command.args(["--storage", "minio", "--bucket", &bucket(minio.address)]);
            command.args(["--access-key", minio::USER, "--secret-key", minio::PASSWORD]);
        } else {
            command.args(["--storage", "file", "--bucket"]);
            command.arg(self.folder.path().join("objects/"));
        }
        output(command.args([&metadata(self.redis), "bench"])).map(drop)
    }

    /// Returns the folder that holds the contents of files.
    pub(crate) fn folder(&self) -> &Path {
        let minio = self.minio.as_ref();
        minio.map_or(self.folder.path(), Minio::folder)
    }
}

/// Builds `juicefs mount`, without its mount point. It reaches its servers at the given addresses.
pub(crate) fn mount(site: &Site, redis: SocketAddr, minio: Option<SocketAddr>) -> Command {
    let mut command = site.juicefs();
    command.args(["--no-agent", "mount", "--no-usage-report", "--no-syslog"]);
    command.args(["--metrics", &new_address().to_string()]);
    command.args(["--backup-meta", "0"]);
    // The default of 10 seconds can be too short with a delay.
    command.env("JFS_MOUNT_TIMEOUT", "60");
    // The cache is relative to the working folder, which is new for every mount.
    command.args(["--cache-dir", "cache"]);
    if let Some(minio) = minio {
        command.args(["--bucket", &bucket(minio)]);
    }
    command.arg(metadata(redis));
    command
}

fn metadata(redis: SocketAddr) -> String {
    format!("redis://{redis}/1")
}

fn bucket(minio: SocketAddr) -> String {
    format!("http://{minio}/{}", minio::BUCKET)
}
