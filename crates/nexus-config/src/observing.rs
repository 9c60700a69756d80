//! Parses the settings for slow-request logging and trace export.

use std::fmt;
use std::time::Duration;

use nexus_kernel::Result;
use nexus_store_api::store_uri::mask;

use super::values::{self, Parsed};
use super::{RawConfig, set};

/// The observability settings other than the log level and format.
#[derive(Clone, Debug)]
pub struct ObservingConfig {
    /// The duration from which a request is logged as slow, or `None` to log none.
    pub slow: Option<Duration>,
    pub traces: Option<TracesConfig>,
    /// The name and value of every setting, as `config show` prints them.
    pub settings: Vec<(&'static str, String)>,
}

/// The trace collector's URL and the sampling ratio.
#[derive(Clone)]
pub struct TracesConfig {
    /// The full URL, including its path. It may contain a password.
    pub url: String,
    /// The fraction of traces that is sent, from 0 to 1.
    pub share: f64,
}

impl ObservingConfig {
    pub(super) fn read(raw: &RawConfig) -> Result<Self> {
        let share = raw.read(&set::TRACES_SHARE, share)?;
        let url = raw.read(&set::TRACES_ENDPOINT, collector)?;
        Ok(Self {
            slow: raw.read(&set::LOG_SLOW, slow)?,
            traces: url.map(|url| TracesConfig { url, share }),
            settings: raw.shown(),
        })
    }
}

impl fmt::Debug for TracesConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a share of {} to {}", self.share, mask(&self.url))
    }
}

fn slow(text: &str) -> Parsed<Option<Duration>> {
    match text {
        "0" => Ok(None),
        _ => Ok(Some(values::duration(text)?).filter(|time| !time.is_zero())),
    }
}

fn share(text: &str) -> Parsed<f64> {
    let share = text
        .parse()
        .ok()
        .filter(|share| (0.0..=1.0).contains(share));
    share.ok_or("expected a number from 0 to 1, such as 0.05")
}

/// Parses the collector's URL. A URL without a path gets the standard path, `/v1/traces`.
fn collector(text: &str) -> Parsed<Option<String>> {
    let url =
        values::maybe_url(text).map_err(|_| "expected a URL such as http://localhost:4318")?;
    Ok(url.map(|url| match url.matches('/').count() {
        2 => format!("{url}/v1/traces"),
        _ => url,
    }))
}
