//! The default and maximum page sizes of paged responses.

use nexus_fs::ListOptions;
use nexus_kernel::{Error, Result};

/// The page size if the request specifies none.
const PAGE_LIMIT: usize = 1_000;

/// Validates the requested page size. `None` and 0 select the default.
pub fn page_limit(requested: Option<usize>) -> Result<usize> {
    match requested {
        None | Some(0) => Ok(PAGE_LIMIT),
        Some(limit) if limit <= ListOptions::LIMIT_MAX => Ok(limit),
        Some(limit) => Err(Error::limit(
            "a page has at most 10,000 entries; request several smaller pages",
        )
        .with("limit", limit)),
    }
}
