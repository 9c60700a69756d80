//! A filesystem that can be mounted several times, with or without delay.

use std::cell::Cell;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::fs::{Advice, fadvise};
use tempfile::TempDir;

use crate::mount::Mount;
use crate::servers::juicefs::{self, JuiceFs};
use crate::servers::memory::Memory;
use crate::servers::nexus::{Nexus, mount_in_process};
use crate::site::Site;
use nexus_peers::proxy::Proxy;

/// A filesystem with its durability setting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum System {
    Nexus,
    NexusRelaxed,
    NexusInProcess,
    JuiceFsAlways,
    JuiceFsEverysec,
    Memory,
    Disk,
}

impl System {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Nexus => "`nexus mount`",
            Self::NexusRelaxed => "`nexus mount --relaxed`",
            Self::NexusInProcess => "`nexus-node mount`",
            Self::JuiceFsAlways => "JuiceFS (`always`)",
            Self::JuiceFsEverysec => "JuiceFS (`everysec`)",
            Self::Memory => "FUSE in memory",
            Self::Disk => "the local disk",
        }
    }
}

/// The connection between a mount and its servers.
#[derive(Clone, Copy)]
pub(crate) struct Network {
    /// The milliseconds that are added to a round trip.
    pub(crate) delay: u32,
    /// Whether JuiceFS's data crosses the network too, to MinIO. Otherwise only its metadata does.
    pub(crate) on_minio: bool,
}

pub(crate) struct Volume<'site> {
    site: &'site Site,
    delay: u32,
    servers: Servers,
    peak_memory: Cell<Option<usize>>,
}

enum Servers {
    /// A node, and an option of its mounts.
    Nexus(Nexus, Option<&'static str>),
    /// The data folder of a node that runs only while it is mounted.
    InProcess(TempDir),
    JuiceFs(JuiceFs),
    Memory(Memory),
    Disk(TempDir),
}

impl<'site> Volume<'site> {
    pub(crate) fn start(site: &'site Site, system: System, network: Network) -> Result<Self> {
        let juicefs = |appendfsync| JuiceFs::start(site, appendfsync, network.on_minio);
        let servers = match system {
            System::Nexus => Servers::Nexus(Nexus::single(site)?, None),
            System::NexusRelaxed => Servers::Nexus(Nexus::single(site)?, Some("--relaxed")),
            System::NexusInProcess => Servers::InProcess(site.scratch()?),
            System::JuiceFsAlways => Servers::JuiceFs(juicefs("always")?),
            System::JuiceFsEverysec => Servers::JuiceFs(juicefs("everysec")?),
            System::Memory => Servers::Memory(Memory::start(site)?),
            System::Disk => Servers::Disk(site.scratch()?),
        };
        Ok(Self {
            site,
            delay: network.delay,
            servers,
            peak_memory: Cell::default(),
        })
    }

    pub(crate) fn of_node(site: &'site Site, node: Nexus, option: Option<&'static str>) -> Self {
        Self {
            site,
            delay: 0,
            servers: Servers::Nexus(node, option),
            peak_memory: Cell::default(),
        }
    }

    /// Runs `work` on the root of a fresh mount, whose caches are empty.
    pub(crate) fn mounted<T>(&self, work: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
        let mut proxies = Vec::new();
        let mut route = |server: SocketAddr| -> Result<SocketAddr> {
            if self.delay == 0 {
                return Ok(server);
            }
            let proxy = Proxy::start(server, Duration::from_millis(self.delay.into()))?;
            Ok(proxies.push_mut(proxy).address)
        };
        let mount = match &self.servers {
            Servers::Nexus(nexus, option) => {
                let command = nexus.mount(self.site, route(nexus.address)?, *option);
                Mount::start(self.site, "nexus-mount", command)?
            }
            Servers::InProcess(data) => {
                let command = mount_in_process(self.site, data.path());
                Mount::start(self.site, "nexus-node-mount", command)?
            }
            Servers::Memory(memory) => return memory.mounted(work),
            Servers::Disk(folder) => {
                rustix::fs::sync();
                return work(folder.path());
            }
            Servers::JuiceFs(volume) => {
                let minio = volume.minio.as_ref().map(|minio| route(minio.address));
                let minio = minio.transpose()?;
                let command = juicefs::mount(self.site, route(volume.redis)?, minio);
                Mount::start(self.site, "juicefs-mount", command)?
            }
        };
        rustix::fs::sync();
        let result = work(mount.root())?;
        if matches!(self.servers, Servers::Nexus(..) | Servers::InProcess(_)) {
            let peak = Some(mount.process().peak_memory()?);
            self.peak_memory.update(|earlier| earlier.max(peak));
        }
        mount.finish()?;
        Ok(result)
    }

    /// Returns the highest resident memory, in bytes, of Nexus's mount processes since the last call.
    pub(crate) fn take_peak_memory(&self) -> Option<usize> {
        self.peak_memory.take()
    }

    /// Removes the server's files from the page cache, so that the next read comes from the disk.
    pub(crate) fn evict(&self) -> Result<()> {
        let folder = match &self.servers {
            Servers::Nexus(nexus, _) => nexus.folder(),
            Servers::JuiceFs(volume) => volume.folder(),
            Servers::InProcess(data) | Servers::Disk(data) => data.path(),
            Servers::Memory(_) => return Ok(()),
        };
        rustix::fs::sync();
        let evicted = walk(folder, &mut |path, metadata| {
            if metadata.is_file() {
                fadvise(File::open(path)?, 0, None, Advice::DontNeed)?;
            }
            Ok(())
        });
        evicted.with_context(|| format!("could not evict {} from the cache", folder.display()))
    }
}

/// Visits everything below the folder of a running server, and skips what the server removes.
pub(crate) fn walk(
    folder: &Path,
    visit: &mut impl FnMut(&Path, &Metadata) -> io::Result<()>,
) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let visited = fs::symlink_metadata(&path).and_then(|metadata| {
            visit(&path, &metadata)?;
            if metadata.is_dir() {
                walk(&path, visit)?;
            }
            Ok(())
        });
        match visited {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
