//! Handles redb's reactions to a corrupt file. redb returns an error for some kinds of corruption
//! and panics on others.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use redb::StorageError;

/// Calls redb and converts a panic into a corruption error. The database must not be used after a
/// panic, which [`reading::answer`](crate::reading::answer) ensures.
pub(crate) fn caught<T, E: From<StorageError>>(
    call: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    let called = catch_unwind(AssertUnwindSafe(call));
    called.unwrap_or_else(|panic| Err(StorageError::Corrupted(panic_message(&*panic)).into()))
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("redb panicked").to_owned()
}
