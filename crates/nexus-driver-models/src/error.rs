//! Error handling for models that are loaded from local files and run in this process.

use std::fmt::Display;

use nexus_kernel::{Error, Result};
use nexus_resources::cpu::Queue;

pub(crate) fn unusable(file: &str, cause: impl Display) -> Error {
    Error::invalid("a model file is missing or invalid; download it again")
        .with("file", file)
        .with("cause", cause)
}

/// Runs inference in a queue, and converts a panic into an error.
pub(crate) async fn computed<T: Send + 'static>(
    queue: &Queue,
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = queue.run(work).await;
    done.map_err(|why| Error::invalid("the model failed on a text").with("cause", why))?
}
