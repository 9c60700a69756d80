//! [`Mount`]: mounts a volume on a folder through FUSE, and unmounts it.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fuser::{BackgroundSession, Config, MountOption, SessionACL};
use futures::future::join;
use nexus_kernel::{Error, Result};
use nexus_types::SystemFiles;
use rustix::mount::UnmountFlags;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{JoinError, spawn_blocking};

use crate::bridge::Bridge;
use crate::coherence::Coherence;
use crate::filesystem::ZoneFilesystem;
use crate::history::{ConflictFiles, States, System, WithPast};
use crate::mount_table::{MountTable, NAME};
use crate::mounted::Core;
use crate::options::Options;
use crate::volume::Volume;
use crate::zones::WithZones;

/// The fact that marks an error if this machine or user cannot use FUSE.
pub const NO_FUSE: &str = "fuse";

const DEVICE: &str = "/dev/fuse";
const READ_AHEAD_KIB: &str = "1024";

/// A mounted zone. Dropping it without calling [`unmount`](Self::unmount) also unmounts the zone.
/// If programs are still using the mount, the drop waits for a few seconds and unmounting then
/// continues in the background.
pub struct Mount {
    directory: PathBuf,
    core: Arc<Core>,
    bridge: Arc<Bridge>,
    /// The FUSE connection. Dropping it unmounts the zone; `None` once that has begun.
    kernel: Option<BackgroundSession>,
    ended: watch::Receiver<bool>,
    _coherence: Coherence,
    /// The kernel's number for the connection.
    connection: u64,
}

impl Mount {
    /// Mounts a volume on an empty folder, and returns once the zone is visible there. Requests are
    /// served by the current Tokio runtime, which must be multi-threaded.
    ///
    /// Changes made outside this mount invalidate the kernel's caches. A past state is mounted
    /// read-only; any other volume shows its past states under `.nexus/at`.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the folder cannot be used as a mount point, and `Unavailable`
    /// if this machine or user cannot mount.
    pub async fn start(
        volume: Arc<dyn Volume>,
        directory: &Path,
        options: Options,
    ) -> Result<Self> {
        Self::start_with_system_files(volume, None, directory, options).await
    }

    /// Like [`start`](Self::start), but also shows `/__sys__` unless the volume is a past state.
    #[doc(hidden)]
    pub async fn start_with_system_files(
        volume: Arc<dyn Volume>,
        system: Option<Arc<dyn SystemFiles>>,
        directory: &Path,
        mut options: Options,
    ) -> Result<Self> {
        let directory = blocking({
            let directory = directory.to_owned();
            move || check_directory(&directory)
        })
        .await?;
        let runtime = Handle::current();
        let begin = volume.revision().await?;
        let states = Arc::new(States::new(volume.now()));
        let conflicts = volume.conflicts();
        let zones = WithZones::new(volume);
        let conflicts = conflicts.map(|it| Arc::new(ConflictFiles::new(it, zones.clone())));
        let mount_points = zones.table();
        let volume: Arc<dyn Volume> = if zones.is_past() {
            options.read_only = true;
            Arc::new(zones)
        } else {
            Arc::new(WithPast {
                present: Arc::new(zones),
                states: Arc::clone(&states),
                system: system.map(|files| Arc::new(System::new(files))),
                conflicts: conflicts.clone(),
            })
        };
        let bridge = Bridge::new(runtime, options.requests_max, options.request_deadline);
        let (bridge, config) = (Arc::new(bridge), config(&options));
        let core = Arc::new(Core {
            volume,
            states,
            conflicts,
            options: Arc::new(options),
            files: Default::default(),
            directories: Default::default(),
            stale_retries: Default::default(),
            kernel_names: mount_points.kernel_names(),
            locks: Default::default(),
            news: mount_points.home_news(),
        });
        let (ending, ended) = watch::channel(false);
        let filesystem = ZoneFilesystem {
            core: Arc::clone(&core),
            bridge: Arc::clone(&bridge),
            callers: Arc::default(),
            ended: ending,
        };
        let at = directory.clone();
        let (kernel, connection) = blocking(move || attach(filesystem, &at, &config)).await?;
        tracing::info!(directory = %directory.display(), "mounted");
        mount_points.notify_through(kernel.notifier(), &directory);
        let (volume, news) = (Arc::clone(&core.volume), Arc::clone(&core.news));
        let coherence = Coherence::start(volume, news, kernel.notifier(), begin);
        Ok(Self {
            directory,
            core,
            bridge,
            kernel: Some(kernel),
            ended,
            _coherence: coherence,
            connection,
        })
    }

    /// Returns the mount point.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Waits until the zone is unmounted externally, for example by `umount`, instead of by
    /// [`unmount`](Self::unmount).
    ///
    /// # Cancel safety
    ///
    /// The future can be dropped at any time.
    pub async fn ended(&mut self) {
        // An error means that the filesystem was dropped, so the mount has also ended.
        let _ = self.ended.wait_for(|ended| *ended).await;
    }

    /// Unmounts the zone, flushes open files and makes all changes durable. The mount is removed
    /// even if programs are still using it; their further calls fail.
    ///
    /// # Errors
    ///
    /// Returns the stores' errors, or `Unavailable` if the stores do not respond in time.
    pub async fn unmount(mut self) -> Result<()> {
        let deadline = self.core.options.unmount_deadline;
        // The drop returns when the mount is no longer in use, or after a few seconds.
        let detached = self
            .kernel
            .take()
            .map(|kernel| spawn_blocking(|| drop(kernel)));
        if tokio::time::timeout(deadline, self.ended()).await.is_err() {
            tracing::warn!(
                ?deadline,
                "programs are still using the mount; aborting the FUSE connection"
            );
            self.abort().await;
        }
        if let Some(detached) = detached {
            detached.await.map_err(failed)?;
        }
        if tokio::time::timeout(deadline, self.bridge.idle())
            .await
            .is_err()
        {
            tracing::warn!(?deadline, "abandoning requests that are still in progress");
        }
        let stored = async {
            self.core.close_all().await;
            join(self.core.volume.sync(), self.core.volume.end())
                .await
                .0
        };
        let stored = tokio::time::timeout(deadline, stored).await;
        tracing::info!(directory = %self.directory.display(), "unmounted");
        stored.unwrap_or_else(|_| Err(too_late(deadline)))
    }

    /// Aborts the FUSE connection. Programs that are still using it get `ENOTCONN`.
    async fn abort(&mut self) {
        let control = format!("/sys/fs/fuse/connections/{}/abort", self.connection);
        let aborted = blocking(move || Ok(fs::write(control, "1"))).await;
        match aborted {
            Ok(Ok(())) => self.ended().await,
            // If the control file is not writable, the connection ends when the process exits.
            failed => tracing::warn!(?failed, "cannot abort the FUSE connection"),
        }
    }
}

fn config(options: &Options) -> Config {
    let mut mount_options = vec![
        MountOption::FSName(NAME.into()),
        MountOption::Subtype(NAME.into()),
        MountOption::DefaultPermissions,
        MountOption::NoDev,
        MountOption::NoSuid,
        MountOption::NoAtime,
    ];
    if options.read_only {
        mount_options.push(MountOption::RO);
    }
    let mut config = Config::default();
    config.mount_options = mount_options;
    config.acl = match options.allow_other {
        true => SessionACL::All,
        false => SessionACL::Owner,
    };
    config.n_threads = Some(options.threads);
    config.clone_fd = true;
    config
}

fn attach(
    filesystem: ZoneFilesystem,
    directory: &Path,
    config: &Config,
) -> Result<(BackgroundSession, u64)> {
    let failed = |error: io::Error| unmounted(FAILED, directory, error);
    let bridge = Arc::clone(&filesystem.bridge);
    let kernel = fuser::Session::new(filesystem, directory, config);
    let kernel = kernel.map_err(|error| refused(directory, error))?;
    let device = kernel.as_fd().try_clone_to_owned().map_err(failed)?;
    bridge.enable_polling(device);
    let kernel = kernel.spawn().map_err(failed)?;
    let root = fs::metadata(directory).map_err(failed)?;
    let connection = u64::from(rustix::fs::minor(root.dev()));
    raise_read_ahead(connection);
    Ok((kernel, connection))
}

/// Raises the kernel's read-ahead above its default of 128 KiB, if this user is permitted to.
fn raise_read_ahead(connection: u64) {
    let control = format!("/sys/class/bdi/0:{connection}/read_ahead_kb");
    if let Err(error) = fs::write(&control, READ_AHEAD_KIB) {
        tracing::debug!(%error, control, "cannot raise the read-ahead; sequential reads use smaller requests");
    }
}

fn is_mount(directory: &Path) -> bool {
    let above = directory.parent().unwrap_or(directory);
    match (fs::symlink_metadata(directory), fs::symlink_metadata(above)) {
        (Ok(here), Ok(above)) => here.dev() != above.dev(),
        _ => true,
    }
}

/// Checks that a zone can be mounted on the folder, and returns its canonical path.
fn check_directory(directory: &Path) -> Result<PathBuf> {
    check_device()?;
    let unfit = |error: io::Error| {
        let message = match error.raw_os_error() {
            Some(code) if code == fuser::Errno::ENOTCONN.code() => {
                "a stale mount of an exited process is still here; remove it with umount"
            }
            _ => "a zone cannot be mounted on this path; specify an existing empty folder",
        };
        Error::invalid(message)
            .with("directory", directory.display())
            .with("cause", &error)
            .because(error)
    };
    remove_stale_mount(directory);
    let full = directory.canonicalize().map_err(unfit)?;
    let mut entries = fs::read_dir(&full).map_err(unfit)?;
    if entries.next().is_some() {
        return Err(Error::invalid(
            "the mount point is not empty, and mounting would hide its contents; specify \
             an empty folder",
        )
        .with("directory", directory.display()));
    }
    if is_fuse(&full).map_err(unfit)? && is_mount(&full) {
        return Err(Error::invalid(
            "a filesystem is already mounted here; unmount it first, or specify another \
             folder",
        )
        .with("directory", directory.display()));
    }
    Ok(full)
}

/// Removes a stale mount left by a process that exited without unmounting. It is unusable and would
/// prevent a new mount.
fn remove_stale_mount(directory: &Path) {
    let is_dead = |error: io::Error| error.raw_os_error() == Some(fuser::Errno::ENOTCONN.code());
    // List the folder instead of calling `stat`, which the kernel may serve from its cache.
    if fs::read_dir(directory).is_err_and(is_dead)
        && let Some(full) = MountTable::read().ok().and_then(|it| it.zone_at(directory))
    {
        let cleared = rustix::mount::unmount(&full, UnmountFlags::DETACH);
        tracing::warn!(directory = %full.display(), ?cleared, "found a stale mount of an exited process and tried to remove it");
    }
}

fn is_fuse(directory: &Path) -> io::Result<bool> {
    const FUSE_SUPER_MAGIC: i64 = 0x6573_5546;
    Ok(rustix::fs::statfs(directory)?.f_type == FUSE_SUPER_MAGIC)
}

fn check_device() -> Result<()> {
    let opened = File::options().read(true).write(true).open(DEVICE);
    opened.map(drop).map_err(|error| {
        let message = match error.kind() {
            ErrorKind::PermissionDenied => {
                "permission denied for /dev/fuse; become root, or give the container the \
                 device (--device /dev/fuse)"
            }
            _ => {
                "this machine has no /dev/fuse; load the module (modprobe fuse), or give the container the device (--device /dev/fuse)"
            }
        };
        Error::unavailable(message)
            .with("cause", &error)
            .with(NO_FUSE, "unavailable")
            .because(error)
    })
}

const FAILED: &str = "cannot mount the zone";
const HELPER_MISSING: &str =
    "mounting without root needs fusermount3, which is missing; install fuse3, or become root";
const HELPER_REFUSED: &str = "the kernel and fusermount3 (from fuse3) both refused to mount for this user; see the cause, \
     or become root (a container also needs --cap-add SYS_ADMIN)";

/// Explains a failed mount. After `EPERM`, fuser falls back to fusermount3, and the error is then
/// that program's absence or its output. Any other kernel error starts with the name of the system
/// call (`mnt/fuse_pure.rs` of fuser 0.21).
fn refused(directory: &Path, error: io::Error) -> Error {
    let by_kernel = || error.to_string().starts_with("Error calling mount()");
    let message = match error.kind() {
        ErrorKind::NotFound => HELPER_MISSING,
        ErrorKind::Other | ErrorKind::PermissionDenied if !by_kernel() => HELPER_REFUSED,
        _ => return unmounted(FAILED, directory, error),
    };
    unmounted(message, directory, error).with(NO_FUSE, "unavailable")
}

fn unmounted(message: &'static str, directory: &Path, error: io::Error) -> Error {
    Error::unavailable(message)
        .with("directory", directory.display())
        .with("cause", error.to_string().trim_end())
        .because(error)
}

fn too_late(deadline: Duration) -> Error {
    Error::unavailable(
        "the zone was unmounted, but the stores did not respond in time; recent writes \
         may be lost",
    )
    .with("deadline", format_args!("{deadline:?}"))
    .outcome_unknown()
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    spawn_blocking(work)
        .await
        .unwrap_or_else(|error| Err(failed(error)))
}

fn failed(error: JoinError) -> Error {
    Error::unavailable("a thread of the mount failed; see the log").because(error)
}
