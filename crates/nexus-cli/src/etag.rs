//! Selects the hash algorithm of an etag, which has the form `b3-<hex>` or `sha256-<hex>`.

use nexus_client::{Error, Result};
use nexus_types::{HashAlgorithm, Hasher};

/// Returns a hasher for the algorithm of `etag`, so that its result can be compared with `etag`.
pub(crate) fn hasher_like(etag: &str) -> Result<Hasher> {
    match etag.split_once('-') {
        Some(("b3", _)) => Ok(Hasher::new(HashAlgorithm::Blake3)),
        Some(("sha256", _)) => Ok(Hasher::new(HashAlgorithm::Sha256)),
        _ => Err(Error::unsupported(
            "the etag uses a hash algorithm that this version of nexus does not support; \
             upgrade nexus",
        )
        .with("etag", etag.escape_debug())),
    }
}
