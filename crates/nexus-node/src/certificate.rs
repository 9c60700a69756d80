//! The node's certificate: from the files that are named, or its own in `tls/` of the data folder.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nexus_kernel::{Error, Result};
use nexus_server::Tls;
use rcgen::{CertificateParams, DnType, KeyPair};

use crate::config::{Config, TlsConfig};

const FOLDER: &str = "tls";
const CERTIFICATE: &str = "certificate.pem";
const KEY: &str = "key.pem";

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
    let tls = match (&config.tls, data) {
        (None, _) => return Ok(None),
        (Some(TlsConfig::Files { certificate, key }), _) => read(certificate, key),
        (Some(TlsConfig::SelfMade), Some(data)) => kept(config, data),
        (Some(TlsConfig::SelfMade), None) => {
            let (certificate, key) = make(config)?;
            Tls::from_pem(certificate.as_bytes(), key.as_bytes())
        }
    };
    tls.map(Some)
}

/// What this machine calls itself.
pub(crate) fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

fn kept(config: &Config, data: &Path) -> Result<Tls> {
    let folder = data.join(FOLDER);
    if matches!(folder.try_exists(), Ok(false)) {
        let (certificate, key) = make(config)?;
        store(data, &certificate, &key).map_err(|error| {
            Error::unavailable(
                "the node's certificate cannot be stored; check the data folder's disk",
            )
            .with("folder", folder.display())
            .with("cause", error)
        })?;
    }
    read(&folder.join(CERTIFICATE), &folder.join(KEY))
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

/// A certificate that does not expire, and its key. Its names are for clients that cannot go by
/// a fingerprint.
fn make(config: &Config) -> Result<(String, String)> {
    let mut names = ["localhost", "127.0.0.1", "::1"].map(String::from).to_vec();
    let address = Some(config.listen.ip()).filter(|ip| !ip.is_unspecified());
    let further = [
        Some(host_name()),
        address.map(|ip| ip.to_string()),
        config.public_url.as_deref().and_then(host_of),
    ];
    for name in further.into_iter().flatten() {
        if name.is_ascii() && !name.is_empty() && !names.contains(&name) {
            names.push(name);
        }
    }
    let made = CertificateParams::new(names).and_then(|mut params| {
        params
            .distinguished_name
            .push(DnType::CommonName, "nexus-node");
        let key = KeyPair::generate()?;
        Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
    });
    made.map_err(|error| {
        Error::unavailable("no certificate could be made; give one by tls.certificate and tls.key")
            .with("cause", error)
    })
}

fn host_of(url: &str) -> Option<String> {
    let (_, rest) = url.split_once("://")?;
    let host = match rest.strip_prefix('[') {
        Some(address) => address.split(']').next(),
        None => rest.split([':', '/']).next(),
    };
    host.map(str::to_owned)
}

/// Both or neither, also across a crash.
fn store(data: &Path, certificate: &str, key: &str) -> io::Result<()> {
    let draft = data.join(FOLDER).with_extension("new");
    fs::create_dir_all(&draft)?;
    for (name, text) in [(CERTIFICATE, certificate), (KEY, key)] {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let mut file = options.open(draft.join(name))?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
    }
    File::open(&draft)?.sync_all()?;
    fs::rename(&draft, data.join(FOLDER))?;
    File::open(data)?.sync_all()
}
