//! Builds the async runtimes of a node.

use std::cell::Cell;

use nexus_kernel::{Error, Result};
use tokio::runtime::{Builder, Runtime};

thread_local! {
    /// Whether this thread belongs to a runtime that this module built.
    static IS_OWN_THREAD: Cell<bool> = const { Cell::new(false) };
}

pub fn runtime() -> Result<Runtime> {
    runtime_from(&mut Builder::new_multi_thread())
}

pub(crate) fn runtime_from(builder: &mut Builder) -> Result<Runtime> {
    // A request nests its calls for each mount on its path. The longest path takes less than 1 MiB
    // of stack in an optimised build, but more than the default of 2 MiB otherwise.
    let stack_mib = if cfg!(debug_assertions) { 8 } else { 2 };
    let runtime = builder
        .thread_stack_size(stack_mib << 20)
        .on_thread_start(|| IS_OWN_THREAD.set(true))
        .enable_all()
        .build();
    runtime.map_err(|error| {
        Error::unavailable("cannot start worker threads; check this user's resource limits")
            .with("cause", &error)
            .because(error)
    })
}

/// Moves this thread's other tasks to another thread, and then runs `open`, which flushes and may
/// have to recover a store. Unlike a spawned task, it cannot outlive a cancelled request and keep
/// the store locked.
///
/// In a program that embeds the node, no tasks are moved, because Tokio would panic on a
/// single-threaded runtime or in a `LocalSet`.
pub(crate) fn open_in_place<T>(open: impl FnOnce() -> T) -> T {
    if IS_OWN_THREAD.get() {
        tokio::task::block_in_place(open)
    } else {
        open()
    }
}
