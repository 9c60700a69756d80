//! Error handling for models that are loaded from local files and run in this process.

use std::fmt::Display;

use nexus_kernel::{Error, Result};

pub(crate) fn unusable(file: &str, cause: impl Display) -> Error {
    Error::invalid("a model file is missing or invalid; download it again")
        .with("file", file)
        .with("cause", cause)
}

/// Runs inference on the blocking thread pool, and converts a panic into an error.
pub(crate) async fn computed<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|why| Error::invalid("the model failed on a text").with("cause", why))?
}
