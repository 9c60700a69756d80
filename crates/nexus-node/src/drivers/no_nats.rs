//! In place of `nats`, in a build without it.

use std::sync::Arc;

use nexus_kernel::{Error, Result};
use nexus_service_api::Topic;

pub(super) async fn connect(_: &str) -> Result<Arc<dyn Topic>> {
    Err(Error::unsupported(
        "this build has no NATS; rebuild it with --features driver-nats",
    ))
}
