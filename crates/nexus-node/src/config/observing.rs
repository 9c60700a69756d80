//! The settings of what the node tells about itself.

use std::fmt;
use std::time::Duration;

use nexus_kernel::Result;
use nexus_platform::store_uri::mask;

use super::values::{self, Parsed};
use super::{RawConfig, set};

/// What the node tells about itself, beside its log and its metrics.
#[derive(Clone, Debug)]
pub(crate) struct ObservingConfig {
    /// From when on a request is slow.
    pub slow: Option<Duration>,
    pub traces: Option<TracesConfig>,
    /// Every setting by its name, as `config show` tells it.
    pub settings: Vec<(&'static str, String)>,
}

/// Where traces go, and how many.
#[derive(Clone)]
pub(crate) struct TracesConfig {
    /// With its path, and perhaps a password.
    pub url: String,
    /// From 0 to 1.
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
    share.ok_or("write a number from 0 to 1, like 0.05")
}

/// An address without a path gets the usual one.
fn collector(text: &str) -> Parsed<Option<String>> {
    let url = values::maybe_url(text).map_err(|_| "write a URL like http://localhost:4318")?;
    Ok(url.map(|url| match url.matches('/').count() {
        2 => format!("{url}/v1/traces"),
        _ => url,
    }))
}
