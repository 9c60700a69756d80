//! The options for mounting a zone, and their defaults.

use std::path::PathBuf;
use std::time::Duration;

/// Options for mounting a zone.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Refuse every change with `EROFS`.
    pub read_only: bool,
    /// Enable the kernel's write-back cache, which buffers writes and sends them in large requests,
    /// at the latest on `close`. The kernel then trusts its own record of a file's size, so use
    /// this only if all changes to the zone go through this mount.
    pub write_cache: bool,
    /// The scope of the locks that programs take with `flock` and `fcntl`.
    pub locks: Locks,
    /// Allow other users to access the mount, subject to file modes. Without root, this needs
    /// `user_allow_other` in `/etc/fuse.conf`.
    pub allow_other: bool,
    /// How long the kernel may cache names and attributes. Changes made elsewhere invalidate the
    /// cache, so this limit matters only if an invalidation is lost.
    pub cache_for: Duration,
    /// The time after which a request fails with `EIO`, so that an unresponsive store cannot hang
    /// programs.
    pub request_deadline: Duration,
    /// How long unmounting waits for requests in progress.
    pub unmount_deadline: Duration,
    /// The number of threads that read requests from the kernel.
    pub threads: usize,
    /// The maximum number of concurrent requests. Further requests wait in the kernel.
    pub requests_max: u32,
    /// A folder on the disk whose space `df` reports, or `None` if contents are in memory.
    pub space_of: Option<PathBuf>,
}

/// The scope of `flock` and `fcntl` locks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Locks {
    /// Locks apply across all mounts of the zone, if the volume supports that. Each lock operation
    /// costs one call to the volume.
    #[default]
    Zone,
    /// Locks apply only among the programs that use this mount. The kernel manages them.
    Mount,
}

/// Returns the default number of threads, which is small. The kernel gives each request to the
/// thread that has been idle longest, so more threads cause more processor switches, and requests
/// that wait move to the runtime anyway.
fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, |count| (count.get() / 2).clamp(1, 4))
}

impl Default for Options {
    fn default() -> Self {
        Self {
            read_only: false,
            write_cache: false,
            locks: Locks::default(),
            allow_other: rustix::process::geteuid().is_root(),
            cache_for: Duration::from_secs(10),
            request_deadline: Duration::from_secs(60),
            unmount_deadline: Duration::from_secs(10),
            threads: threads(),
            requests_max: 256,
            space_of: None,
        }
    }
}
