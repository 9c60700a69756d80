//! Generates a node's self-signed TLS certificate and stores it under `tls/` in the data folder.

use std::fs::{self, File};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};

use crate::folders::write_durably;
use crate::process::host_name;

const FOLDER: &str = "tls";
const CERTIFICATE: &str = "certificate.pem";
const KEY: &str = "key.pem";

/// Returns the paths of the certificate and its key. They are [generated](generate) if the data
/// folder has none.
pub fn kept(data: &Path, listen: IpAddr, public_url: Option<&str>) -> Result<(PathBuf, PathBuf)> {
    let folder = data.join(FOLDER);
    if matches!(folder.try_exists(), Ok(false)) {
        let (certificate, key) = generate(listen, public_url)?;
        store(data, &certificate, &key).map_err(|error| {
            Error::unavailable(
                "cannot store the node's TLS certificate; check the disk that holds the \
                 data folder",
            )
            .with("folder", folder.display())
            .with("cause", error)
        })?;
    }
    Ok((folder.join(CERTIFICATE), folder.join(KEY)))
}

/// Generates a certificate that does not expire, and its key. It includes host names for clients
/// that cannot verify a fingerprint.
pub fn generate(listen: IpAddr, public_url: Option<&str>) -> Result<(String, String)> {
    let mut names = ["localhost", "127.0.0.1", "::1"].map(String::from).to_vec();
    let address = Some(listen).filter(|ip| !ip.is_unspecified());
    let further = [
        Some(host_name()),
        address.map(|ip| ip.to_string()),
        public_url.and_then(host_of),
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
        // Handshakes are much slower with rcgen's default of P-384.
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
    });
    made.map_err(|error| {
        Error::unavailable(
            "cannot generate a TLS certificate; provide one with the settings tls.certificate \
             and tls.key",
        )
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

/// Stores both files atomically, so that a crash leaves either both or neither.
fn store(data: &Path, certificate: &str, key: &str) -> io::Result<()> {
    let draft = data.join(FOLDER).with_extension("new");
    fs::create_dir_all(&draft)?;
    write_durably(&draft, CERTIFICATE, certificate.as_bytes())?;
    write_durably(&draft, KEY, key.as_bytes())?;
    fs::rename(&draft, data.join(FOLDER))?;
    File::open(data)?.sync_all()
}
