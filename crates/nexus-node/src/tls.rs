//! Chooses the node's certificate: from the files that are named, or its own.

use std::fs;
use std::path::Path;

use nexus_kernel::{Error, Result};
use nexus_platform::certificate;
use nexus_server::Tls;

use crate::config::{Config, TlsConfig};

/// Checks the files that are named, if any are.
pub(crate) fn check(config: &Config) -> Result<()> {
    match &config.tls {
        Some(TlsConfig::Files { certificate, key }) => read(certificate, key).map(drop),
        _ => Ok(()),
    }
}

/// What the port is served with. Without a data folder a certificate of its own lasts as long as
/// the node runs.
pub(crate) fn open(config: &Config, data: Option<&Path>) -> Result<Option<Tls>> {
    let (listen, public_url) = (config.listen.ip(), config.public_url.as_deref());
    let tls = match (&config.tls, data) {
        (None, _) => return Ok(None),
        (Some(TlsConfig::Files { certificate, key }), _) => read(certificate, key),
        (Some(TlsConfig::SelfMade), Some(data)) => {
            let (certificate, key) = certificate::kept(data, listen, public_url)?;
            read(&certificate, &key)
        }
        (Some(TlsConfig::SelfMade), None) => {
            let (certificate, key) = certificate::generate(listen, public_url)?;
            Tls::from_pem(certificate.as_bytes(), key.as_bytes())
        }
    };
    tls.map(Some)
}

fn read(certificate: &Path, key: &Path) -> Result<Tls> {
    let bytes = |file: &Path| {
        fs::read(file).map_err(|error| {
            Error::invalid("a file for TLS cannot be read; check its name and permissions")
                .with("file", file.display())
                .with("cause", error)
        })
    };
    Tls::from_pem(&bytes(certificate)?, &bytes(key)?).map_err(|error| {
        error
            .with("tls.certificate", certificate.display())
            .with("tls.key", key.display())
    })
}
