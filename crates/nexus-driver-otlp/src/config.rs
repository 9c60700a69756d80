//! The configuration of trace export: the collector's URL and the sampling ratio.

use nexus_kernel::Result;
use reqwest::Url;

/// The collector's URL, and the fraction of traces that is sent to it.
pub struct OtlpConfig {
    pub(crate) url: Url,
    pub(crate) share: f64,
}

impl OtlpConfig {
    /// Creates a configuration. `share` must be between 0 and 1. Returns `InvalidArgument` if `url`
    /// cannot be parsed.
    pub fn new(url: &str, share: f64) -> Result<Self> {
        let url = url.parse().map_err(crate::error::invalid_url)?;
        Ok(Self { url, share })
    }
}
