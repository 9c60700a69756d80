//! Lets the threads that serve requests preempt heavy work.
//!
//! Linux's EEVDF scheduler lets a running thread finish its time slice, unless the thread that wakes
//! has a shorter one. A long slice therefore removes that wait without lowering the job's share of the
//! CPU. Unlike a nice value, it can be undone without privileges. Kernels before 6.12 ignore it.

const LONG_SLICE_NS: u64 = 20_000_000;
const DEFAULT_SLICE: u64 = 0;

/// Gives the thread its default slice again when it is dropped.
pub(super) struct Lengthened(());

pub(super) fn lengthen() -> Lengthened {
    set(LONG_SLICE_NS);
    Lengthened(())
}

impl Drop for Lengthened {
    fn drop(&mut self) {
        set(DEFAULT_SLICE);
    }
}

#[cfg(not(target_os = "linux"))]
fn set(_: u64) {}

/// The slice is a hint, so a failure is ignored.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "no dependency wraps sched_setattr(2)")]
fn set(slice_ns: u64) {
    // SAFETY: `sched_attr` consists of integers, and the kernel accesses only `size` bytes of it.
    unsafe {
        let (mut attributes, size) = (
            std::mem::zeroed::<libc::sched_attr>(),
            size_of::<libc::sched_attr>(),
        );
        if libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size, 0) == 0 {
            attributes.sched_runtime = slice_ns;
            // A thread that the job starts must not inherit the slice.
            attributes.sched_flags = libc::SCHED_FLAG_RESET_ON_FORK as u64;
            libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0);
        }
    }
}
