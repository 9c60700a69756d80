//! Reads from macOS how much memory the process may use, and how much it uses.
#![expect(unsafe_code, reason = "no dependency wraps these calls")]

/// Returns the machine's memory.
#[must_use]
pub fn limit() -> Option<u64> {
    // SAFETY: The call takes no pointers.
    let read = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
    read(libc::_SC_PHYS_PAGES)?.checked_mul(read(libc::_SC_PAGESIZE)?)
}

/// Returns the memory of the process, without mapped files, which the kernel can reclaim.
#[must_use]
pub fn in_use() -> Option<u64> {
    let own = std::process::id().cast_signed();
    // SAFETY: The struct consists of integers, and is the one that the call fills for this version.
    unsafe {
        let mut usage = std::mem::zeroed::<libc::rusage_info_v0>();
        let status = libc::proc_pid_rusage(own, libc::RUSAGE_INFO_V0, (&raw mut usage).cast());
        (status == 0).then_some(usage.ri_phys_footprint)
    }
}
