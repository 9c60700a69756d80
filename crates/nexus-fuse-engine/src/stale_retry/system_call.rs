//! Finds out whether the kernel would retry a thread's lookup, which the request does not say.

use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// The system calls that return the error of a lookup without a retry (`filename_create` in
/// `fs/namei.c`): `mknodat`, `mkdirat`, `symlinkat`, `linkat` and `bind`, and on x86-64 also
/// `mknod`, `mkdir`, `symlink` and `link`. Newer architectures all use the second list.
const CREATING: &[u32] = match cfg!(target_arch = "x86_64") {
    true => &[259, 258, 266, 265, 49, 133, 83, 88, 86],
    false => &[33, 34, 36, 37, 200],
};
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(1);

/// Returns whether a thread is known to be creating a name. Only a process that may trace the
/// thread can know that.
pub(super) async fn is_creating(thread: u32) -> bool {
    let number = timeout(ANSWER_WITHIN, system_call(thread)).await;
    matches!(number, Ok(Some(number)) if CREATING.contains(&number))
}

async fn system_call(thread: u32) -> Option<u32> {
    loop {
        let path = format!("/proc/{thread}/syscall");
        let read = spawn_blocking(move || std::fs::read_to_string(path));
        let line = read.await.ok()?.ok()?;
        // The thread has sent its request, but may not be asleep yet.
        if !line.starts_with("running") {
            return line.split(' ').next()?.parse().ok();
        }
        sleep(RETRY_DELAY).await;
    }
}
