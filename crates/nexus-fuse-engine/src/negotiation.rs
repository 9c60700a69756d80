//! Negotiates FUSE capabilities and request sizes with the kernel when a zone is mounted.

use fuser::{InitFlags, KernelConfig};

use crate::mounted::Core;

const WRITE_BYTES_MAX: u32 = 1 << 20;
const READ_AHEAD_BYTES_MAX: u32 = 1 << 20;
const BACKGROUND_REQUESTS_MAX: u16 = 64;

/// The capabilities that forward file locks to the mount. Both are needed, because the kernel
/// handles locally any kind of lock that the mount does not claim.
const LOCKS: [InitFlags; 2] = [InitFlags::FUSE_POSIX_LOCKS, InitFlags::FUSE_FLOCK_LOCKS];

/// The capabilities that the mount requests if the kernel supports them.
const WANTED: [InitFlags; 8] = [
    InitFlags::FUSE_ASYNC_DIO,
    // Overwriting a file then creates one version, with no empty version before it.
    InitFlags::FUSE_ATOMIC_O_TRUNC,
    InitFlags::FUSE_AUTO_INVAL_DATA,
    InitFlags::FUSE_CACHE_SYMLINKS,
    InitFlags::FUSE_DO_READDIRPLUS,
    InitFlags::FUSE_HANDLE_KILLPRIV_V2,
    InitFlags::FUSE_READDIRPLUS_AUTO,
    InitFlags::FUSE_PARALLEL_DIROPS,
];

impl Core {
    pub(crate) fn negotiate(&self, config: &mut KernelConfig) {
        let write_cache = self.options.write_cache;
        let write_cache = write_cache.then_some(InitFlags::FUSE_WRITEBACK_CACHE);
        let locks = LOCKS.into_iter().filter(|_| self.shares_locks());
        for wanted in WANTED.into_iter().chain(write_cache).chain(locks) {
            if let Err(missing) = config.add_capabilities(wanted) {
                tracing::debug!(?missing, "the kernel does not support this FUSE capability");
            }
        }
        // The write-back cache requires all reads to go through the mount, so it excludes
        // passthrough.
        if !self.options.write_cache && passes_through(config) {
            self.files.passthrough.allow();
        }
        // With the write-back cache, the kernel is to combine small writes.
        if !self.options.write_cache && maps_uncached_files(config) {
            self.files.uncached.allow();
        }
        // If a value is too large, the setter returns the nearest value that the kernel accepts.
        let _ = config
            .set_max_write(WRITE_BYTES_MAX)
            .or_else(|most| config.set_max_write(most));
        let _ = config
            .set_max_readahead(READ_AHEAD_BYTES_MAX)
            .or_else(|most| config.set_max_readahead(most));
        let _ = config.set_max_background(BACKGROUND_REQUESTS_MAX);
    }
}

/// Allows shared mappings of files that bypass the page cache, and returns whether the kernel keeps
/// them current. Most kernels before Linux 7 keep a page that was read during a write.
fn maps_uncached_files(config: &mut KernelConfig) -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let major = release.split('.').next().unwrap_or_default();
    let wanted = InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP;
    major.parse::<u32>().is_ok_and(|major| major >= 7) && config.add_capabilities(wanted).is_ok()
}

/// Enables FUSE passthrough and returns whether the kernel accepted it. A stack depth of 1 lets a
/// layered filesystem use the mount, but means that backing files cannot be on a layered
/// filesystem.
fn passes_through(config: &mut KernelConfig) -> bool {
    let asked = config.add_capabilities(InitFlags::FUSE_PASSTHROUGH);
    asked.is_ok() && config.set_max_stack_depth(1).is_ok()
}
