//! `nexus mount`: mounts a zone of a node as a local directory, through FUSE.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use nexus_api::{MountZone, ask};
use nexus_client::Result;

use crate::app::App;
use crate::format::parse_size;
use crate::shared_args::DurabilityArgument;

#[cfg(target_os = "linux")]
mod background;
#[cfg(target_os = "linux")]
mod local;
#[cfg(target_os = "linux")]
mod log_file;
#[cfg(target_os = "linux")]
mod notify;
#[cfg(target_os = "linux")]
mod serve;
#[cfg(target_os = "linux")]
mod unmount;

#[cfg(target_os = "linux")]
pub(super) use crate::os::signals;

#[derive(Args, Debug)]
#[command(after_help = "\
Mounting needs root, or fusermount3 from the package fuse3.

Operations that the key does not allow fail with `Permission denied`. If the key is limited to a
prefix, only that prefix is visible. If the node does not respond, programs wait for --timeout and
then get an I/O error. When the node returns, the mount resends the changes that the node had not
stored. With --relaxed, changes are much faster, but a node or a mount that is killed may lose the
last second of changes, and a change that the node refuses may be reported only by a later fsync.

A background mount writes its log to ~/.local/state/nexus/mount-DIRECTORY.log, where DIRECTORY has
dashes in place of slashes. XDG_STATE_HOME overrides ~/.local/state.

If the URL is local, no node responds, and the node's data folder exists, this command runs
`nexus-node mount`, which opens the data folder directly.

Examples:
  mkdir work && nexus mount work            Mount until Ctrl-C or `nexus umount work`
  nexus mount --daemon work                 Mount in the background
  nexus mount --at '2h ago' --daemon past   Mount the state of two hours ago, read-only
  nexus mount --as agent:alice work         Log changes on behalf of alice; needs an admin key
  nexus mount /team bob:/team --replica     Hold a peer's directory as an equal site
  nexus mount --read-only --url http://10.0.0.7:2026 --key-file key work")]
pub struct Mount {
    /// The mount point, which must be an empty folder
    directory: PathBuf,
    /// PEER:/DIRECTORY or ZONE:/DIRECTORY. With it, DIRECTORY is a path in the zone, and the command
    /// is the same as `nexus zones mount SOURCE DIRECTORY`
    #[arg(conflicts_with_all = ["zone", "at", "daemon", "foreground", "locks", "timeout", "cache", "shared_memory"])]
    source: Option<String>,
    /// Keep a full copy of SOURCE at this site, as an equal; SOURCE may also be an invitation
    #[arg(long, requires = "source", conflicts_with = "read_only")]
    replica: bool,
    /// The zone to mount [default: the key's zone]; an administrator of the root zone can name any
    /// zone
    #[arg(long, value_name = "ZONE")]
    zone: Option<String>,
    /// Mount a past state, read-only: a revision (42), a time (2026-01-31T12:00:00Z) or a while
    /// ago ('10m ago')
    #[arg(long, value_name = "POINT")]
    at: Option<String>,
    /// Mount the zone read-only
    #[arg(long)]
    read_only: bool,
    #[command(flatten)]
    durability: DurabilityArgument,
    /// The scope of the locks that programs take with flock and fcntl
    #[arg(long, value_name = "AMONG", default_value = "zone")]
    locks: LockScope,
    /// Keep the contents of the files that programs read in this local folder, for later mounts too
    #[arg(long, value_name = "FOLDER", conflicts_with = "at")]
    cache: Option<PathBuf>,
    /// The most space that --cache uses
    #[arg(long, value_name = "SIZE", default_value = "10GiB", requires = "cache", value_parser = parse_size)]
    cache_size: u64,
    /// Pass large reads and writes through shared memory; the node must be on this machine
    #[arg(long, conflicts_with = "at")]
    shared_memory: bool,
    /// How many seconds programs wait for a node that does not respond
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 30,
        value_parser = clap::value_parser!(u64).range(1..=3_600)
    )]
    timeout: u64,
    /// Stay in the foreground until the zone is unmounted; this is the default
    #[arg(long, conflicts_with = "daemon")]
    foreground: bool,
    /// Return once the zone is mounted, and keep running in the background
    #[arg(long)]
    daemon: bool,
    /// The node's data folder, which is mounted directly if no local node responds
    #[arg(
        long,
        value_name = "FOLDER",
        env = "NEXUS_DATA",
        default_value = "./nexus-data"
    )]
    data: PathBuf,
}

/// The scope of `flock` and `fcntl` locks.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum LockScope {
    /// Locks apply across all mounts of the zone
    Zone,
    /// Locks apply only within this mount, which is faster
    Mount,
}

impl LockScope {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Zone => "zone",
            Self::Mount => "mount",
        }
    }
}

impl Mount {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        if let Some(source) = self.source {
            let (path, read_only) = (
                self.directory.to_string_lossy().into_owned(),
                self.read_only,
            );
            if self.replica {
                return super::zone::mount_replica(app, source, path).await;
            }
            return super::zone::mount(
                app,
                ask!(MountZone {
                    source,
                    path,
                    read_only
                }),
            )
            .await;
        }
        self.mount_here(app).await
    }

    #[cfg(not(target_os = "linux"))]
    async fn mount_here(self, _: &mut App) -> Result<()> {
        Err(crate::os::needs_linux("mounts"))
    }
}

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  nexus umount work
  nexus umount --lazy work     Unmount while in use; programs keep their open files")]
pub struct Umount {
    /// The mount point
    directory: PathBuf,
    /// Detach the mount now, and finish unmounting when it is no longer in use
    #[arg(short, long)]
    lazy: bool,
}

#[cfg(not(target_os = "linux"))]
impl Umount {
    pub(crate) async fn run(self, _: &mut App) -> Result<()> {
        Err(crate::os::needs_linux("mounts"))
    }
}
