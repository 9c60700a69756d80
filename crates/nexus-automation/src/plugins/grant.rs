//! The directories that a plugin may change and the hosts that it may call.

use nexus_api::path::is_within;
use nexus_kernel::{Error, Result};
use nexus_service_api::HttpRequest;
use serde::{Deserialize, Serialize};
use url::Url;

const ENTRIES_MAX: usize = 64;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub write: Vec<String>,
    pub hosts: Vec<String>,
}

impl Grant {
    pub(crate) fn new(write: &[String], hosts: &[String]) -> Result<Self> {
        if write.len() + hosts.len() > ENTRIES_MAX {
            return Err(Error::limit(
                "a plugin can be granted at most 64 directories and hosts; grant a common parent",
            ));
        }
        let directory = |path: &String| nexus_fs::normalize(path).map(str::to_owned);
        Ok(Self {
            write: write.iter().map(directory).collect::<Result<_>>()?,
            hosts: hosts.iter().map(|it| host(it)).collect::<Result<_>>()?,
        })
    }

    pub(crate) fn check_write(&self, path: &str) -> Result<()> {
        match self.write.iter().any(|granted| is_within(path, granted)) {
            true => Ok(()),
            false => Err(Error::denied(
                "the plugin was not granted this path; an administrator can enable it again with \
                 `--write DIRECTORY`",
            )
            .with("path", path)),
        }
    }

    pub(crate) fn check_request(&self, request: &HttpRequest) -> Result<()> {
        let url = Url::parse(&request.url)
            .map_err(|why| Error::invalid("the plugin gave an invalid URL").with("cause", why))?;
        if !self.hosts.iter().any(|granted| names(granted, &url)) {
            let port = url.port().map(|it| format!(":{it}")).unwrap_or_default();
            return Err(Error::denied(
                "the plugin was not granted this host; an administrator can enable it again with \
                 `--host HOST`",
            )
            .with(
                "host",
                format!("{}{port}", url.host_str().unwrap_or_default()),
            ));
        }
        // The header would select another site at the same address.
        let mut headers = request.headers.iter();
        match headers.any(|(name, _)| name.eq_ignore_ascii_case("host")) {
            true => Err(Error::denied("a plugin cannot set the header Host")),
            false => Ok(()),
        }
    }
}

/// Returns whether `granted` names the host and port of a URL. Without a port, it names the default one.
fn names(granted: &str, url: &Url) -> bool {
    let Some((host, port)) = url.host_str().zip(url.port_or_known_default()) else {
        return false;
    };
    (granted == host && url.port().is_none()) || granted == format!("{host}:{port}")
}

fn host(given: &str) -> Result<String> {
    let granted = given.trim().to_lowercase();
    let url = Url::parse(&format!("https://{granted}"));
    match url.is_ok_and(|url| names(&granted, &url)) && !granted.contains('*') {
        true => Ok(granted),
        false => Err(Error::invalid(
            "a granted host must be one ASCII name or address with an optional port, such as \
             api.example.com or 127.0.0.1:9000",
        )),
    }
}
