//! What goes wrong with a model of this machine.

use std::fmt::Display;

use nexus_kernel::{Error, Result};

pub(crate) fn unusable(file: &str, cause: impl Display) -> Error {
    Error::invalid("a file of the model is missing or cannot be used; fetch it again")
        .with("file", file)
        .with("cause", cause)
}

/// Runs a model where it holds up no request, and where its panic is an error.
pub(crate) async fn computed<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|why| Error::invalid("the model failed on a text").with("cause", why))?
}
