//! Where traces go, and how many.

use nexus_kernel::Result;
use reqwest::Url;

/// The collector, and the share of traces that it gets.
pub struct OtlpConfig {
    pub(crate) url: Url,
    pub(crate) share: f64,
}

impl OtlpConfig {
    /// `share` is between 0 and 1. Returns `InvalidArgument` if `url` cannot be parsed.
    pub fn new(url: &str, share: f64) -> Result<Self> {
        let url = url.parse().map_err(crate::error::invalid_url)?;
        Ok(Self { url, share })
    }
}
