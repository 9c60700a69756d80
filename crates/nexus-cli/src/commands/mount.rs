//! `nexus mount`: mounts a zone of a node as a local directory, through FUSE.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use nexus_api::MOUNT_SESSION;
use nexus_api::{MountZone, ask};
use nexus_client::{Client, Error, Kind, Result};
use nexus_dispatch::{Remote, ZoneClient};
use nexus_fuse_engine::{Locks, Options, Volume};
use nexus_remote::{ContentCache, RemoteVolume, WriteBehindVolume};
use nexus_service_api::{Clock, Context, Entropy, SystemClock, SystemEntropy};
use serde_json::json;

use crate::app::App;
use crate::format::parse_size;
use crate::shared_args::DurabilityArgument;
use crate::style::has_colors;

mod background;
mod local;
mod log_file;
mod notify;
pub(super) mod signals;
mod unmount;

pub(crate) use unmount::Umount;

/// The time that a FUSE request may take beyond `--timeout`. The node's timeout then expires first,
/// so a failure is reported with its real cause.
const SLACK: Duration = Duration::from_secs(5);
/// The maximum length of a session name in bytes.
const NAME_BYTES_MAX: usize = 128;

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
    pub(crate) async fn run(mut self, app: &mut App) -> Result<()> {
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
        if self.daemon {
            return background::start(app, &self.directory).await;
        }
        let request_id = format!("mount-{:032x}", SystemEntropy.id());
        let client = match app
            .client_named(&request_id, self.run_name().as_deref())
            .await
        {
            // A local mount has no use for a cache or for shared memory.
            Err(error)
                if error.kind() == Kind::Unavailable
                    && local::is_local(app.url())
                    && self.cache.is_none()
                    && !self.shared_memory =>
            {
                self.zone = self
                    .zone
                    .or_else(|| Some(app.url().split_once("/zone:")?.1.to_owned()));
                return Err(local::mount(&self, app.on_behalf_of(), error));
            }
            client => client?,
        };
        self.check_zone(&client).await?;
        let volume = self.volume(app, client.clone(), request_id).await?;
        // The node identifies the caller by the client's key, not by this context.
        let clock = Arc::new(SystemClock);
        let node = Arc::new(Remote::new(clock, move |_| Ok(client.clone())));
        let zone = ZoneClient::new(node, Context::system());
        self.serve(app, volume, zone).await
    }

    /// Returns the session name that the log records for the mount's changes.
    fn run_name(&self) -> Option<String> {
        let name = format!("{MOUNT_SESSION}{}", self.directory.display());
        (name.is_ascii() && name.len() <= NAME_BYTES_MAX).then_some(name)
    }

    async fn check_zone(&self, client: &Client) -> Result<()> {
        let Some(zone) = &self.zone else {
            return Ok(());
        };
        let own = client.whoami().await?.zone;
        if *zone == own {
            return Ok(());
        }
        Err(Error::denied(
            "the key belongs to another zone; leave out --zone, or use a key of the \
             requested zone",
        )
        .with("zone", zone.escape_debug())
        .with("key's zone", own))
    }

    async fn volume(
        &self,
        app: &App,
        client: Client,
        request_id: String,
    ) -> Result<Arc<dyn Volume>> {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let options = nexus_remote::Options {
            patience: Duration::from_secs(self.timeout),
            durability: self.durability.into(),
            clock,
            request_id,
        };
        let is_relaxed = options.durability == nexus_client::Durability::Relaxed;
        let client = match self.shared_memory {
            true => client.with_shared_memory().await?,
            false => client,
        };
        let volume = RemoteVolume::start(client, options).await?;
        if let Some(folder) = &self.cache {
            volume.cache_contents_in(ContentCache::open(folder, self.cache_size)?);
        }
        match &self.at {
            None if is_relaxed => Ok(Arc::new(WriteBehindVolume::new(volume))),
            None => Ok(Arc::new(volume)),
            Some(at) => {
                let point = crate::points::at(at, app.now)?;
                volume.as_of(point.to_string().parse()?).await
            }
        }
    }

    async fn serve(&self, app: &mut App, volume: Arc<dyn Volume>, zone: ZoneClient) -> Result<()> {
        log();
        let mut signals = signals::Signals::new()?;
        let mut options = Options::default();
        options.read_only = self.read_only || self.at.is_some();
        options.locks = match self.locks {
            LockScope::Zone => Locks::Zone,
            LockScope::Mount => Locks::Mount,
        };
        options.request_deadline = Duration::from_secs(self.timeout) + SLACK;
        let start = nexus_fuse_engine::Mount::start_with_system_files;
        let mut mount = start(volume, Some(Arc::new(zone)), &self.directory, options).await?;
        print_mounted(app, mount.directory())?;
        notify::ready()?;
        tokio::select! {
            _ = signals.received() => {}
            () = mount.ended() => {}
        }
        notify::stopping()?;
        tokio::select! {
            unmounted = mount.unmount() => unmounted,
            _ = signals.received() => Err(Error::unavailable(
                "the unmount was interrupted; changes that were not yet sent to the node \
                 are lost",
            )),
        }
    }
}

/// Prints that the zone is mounted and flushes the output, because a parent process may be waiting.
fn print_mounted(app: &mut App, directory: &Path) -> Result<()> {
    let url = app.url().to_owned();
    app.out.show(
        || json!({"mounted": directory.display().to_string(), "url": url}),
        |_| format!("mounted on {}", directory.display()),
    )?;
    app.out.flush()
}

/// Sends the mount's log messages to standard error.
fn log() {
    let log = tracing_subscriber::fmt().with_writer(std::io::stderr);
    let log = log.with_ansi(has_colors(&std::io::stderr()));
    // If a global subscriber is already installed, keep it.
    let log = log.with_target(false).log_internal_errors(false);
    let _ = log.try_init();
}
