//! The contents of a zone, in a build without buckets.

use std::sync::Arc;

use nexus_kernel::{Metastore, ObjectStore, Result};

use super::Opening;
use super::part::Part;

type Contents = (Arc<dyn ObjectStore>, Vec<Arc<dyn Part>>);

pub(super) async fn open(from: &Opening<'_>, _: &dyn Metastore) -> Result<Contents> {
    let (objects, part) = from.objects(&from.config.stores.objects, "").await?;
    Ok((objects, Vec::from_iter(part)))
}

#[expect(clippy::unused_async, reason = "as in builds that have it")]
pub(crate) async fn erase_bucket(_: &Opening<'_>) -> Result<()> {
    Ok(())
}
