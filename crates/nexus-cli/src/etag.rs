//! Content hashes as a node writes them: `b3-<hex>` or `sha256-<hex>`.

use nexus_client::{Error, Result};
use nexus_types::{HashAlgorithm, Hasher};

/// A hasher with the algorithm that made `etag`, so that its result can be compared with it.
pub(crate) fn hasher_like(etag: &str) -> Result<Hasher> {
    match etag.split_once('-') {
        Some(("b3", _)) => Ok(Hasher::new(HashAlgorithm::Blake3)),
        Some(("sha256", _)) => Ok(Hasher::new(HashAlgorithm::Sha256)),
        _ => Err(Error::unsupported(
            "this etag names a hash that this version of nexus does not know; upgrade it",
        )
        .with("etag", etag.escape_debug())),
    }
}
