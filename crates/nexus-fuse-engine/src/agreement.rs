//! What is agreed with the kernel when a zone is mounted.

use fuser::{InitFlags, KernelConfig};

use crate::mounted::Core;

const WRITE_BYTES_MAX: u32 = 1 << 20;
const READ_AHEAD_BYTES_MAX: u32 = 1 << 20;
const BACKGROUND_REQUESTS_MAX: u16 = 64;

/// Both: the kernel keeps those locks itself that it was not told of.
const LOCKS: [InitFlags; 2] = [InitFlags::FUSE_POSIX_LOCKS, InitFlags::FUSE_FLOCK_LOCKS];

/// What is asked of the kernel, where it can.
const WANTED: [InitFlags; 8] = [
    InitFlags::FUSE_ASYNC_DIO,
    // One version for an overwritten file, and none without its content.
    InitFlags::FUSE_ATOMIC_O_TRUNC,
    InitFlags::FUSE_AUTO_INVAL_DATA,
    InitFlags::FUSE_CACHE_SYMLINKS,
    InitFlags::FUSE_DO_READDIRPLUS,
    InitFlags::FUSE_HANDLE_KILLPRIV_V2,
    InitFlags::FUSE_READDIRPLUS_AUTO,
    InitFlags::FUSE_PARALLEL_DIROPS,
];

impl Core {
    pub(crate) fn agree(&self, config: &mut KernelConfig) {
        let write_cache = self.options.write_cache;
        let write_cache = write_cache.then_some(InitFlags::FUSE_WRITEBACK_CACHE);
        let locks = LOCKS.into_iter().filter(|_| self.shares_locks());
        for wanted in WANTED.into_iter().chain(write_cache).chain(locks) {
            if let Err(missing) = config.add_capabilities(wanted) {
                tracing::debug!(?missing, "this kernel's FUSE does without");
            }
        }
        // To gather writes itself, the kernel has to read everything through the mount.
        if !self.options.write_cache && passes_through(config) {
            self.files.passthrough.allow();
        }
        // Each answers with the nearest value that is possible.
        let _ = config
            .set_max_write(WRITE_BYTES_MAX)
            .or_else(|most| config.set_max_write(most));
        let _ = config
            .set_max_readahead(READ_AHEAD_BYTES_MAX)
            .or_else(|most| config.set_max_readahead(most));
        let _ = config.set_max_background(BACKGROUND_REQUESTS_MAX);
    }
}

/// Asks the kernel to read files of disks by itself. Whatever stands on the mount may still be in
/// layers, so what the mount stands on may not.
fn passes_through(config: &mut KernelConfig) -> bool {
    let asked = config.add_capabilities(InitFlags::FUSE_PASSTHROUGH);
    asked.is_ok() && config.set_max_stack_depth(1).is_ok()
}
