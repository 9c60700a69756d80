//! Starts MinIO on one folder, and signs requests for it.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::Result;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};
use tempfile::TempDir;

use super::new_address;
use crate::http::{self, Connection};
use crate::load::{Client, Store};
use crate::process::{Process, output};
use crate::site::Site;

pub(crate) const USER: &str = "benchmark";
pub(crate) const PASSWORD: &str = "benchmark-password";
pub(crate) const BUCKET: &str = "bench";

pub(crate) struct Minio {
    pub(crate) address: SocketAddr,
    /// The time in all signatures. MinIO accepts it for 15 minutes.
    time: String,
    _process: Process,
    folder: TempDir,
}

impl Minio {
    /// Starts the server and creates [`BUCKET`].
    pub(crate) fn start(site: &Site) -> Result<Self> {
        let (folder, address) = (site.scratch()?, new_address());
        let time = output(site.command("date").args(["-u", "+%Y%m%dT%H%M%SZ"]))?;
        let time = time.trim().to_owned();
        let mut command = site.installed("minio");
        command.envs([
            ("MINIO_ROOT_USER", USER),
            ("MINIO_ROOT_PASSWORD", PASSWORD),
            ("MINIO_UPDATE", "off"),
            ("MINIO_CALLHOME_ENABLE", "off"),
            ("MINIO_BROWSER", "off"),
        ]);
        command.args(["server", "--address", &address.to_string()]);
        let mut process = Process::start(&site.logs(), "minio", command.arg(folder.path()))?;
        let create = signed_put(address, &time, &format!("/{BUCKET}"), &[]);
        process.wait_until(|_| Connection::open(address)?.send(&create))?;
        Ok(Self {
            address,
            time,
            _process: process,
            folder,
        })
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }
}

impl Store for Minio {
    fn put(&self, name: &str, value: &[u8]) -> Vec<u8> {
        let path = format!("/{BUCKET}/{name}");
        signed_put(self.address, &self.time, &path, value)
    }

    fn connect(&self) -> Result<Client> {
        let mut connection = Connection::open(self.address)?;
        Ok(Box::new(move |request| connection.send(request).map(drop)))
    }
}

/// Encodes a request with AWS Signature Version 4. The body is unsigned, which saves MinIO a hash.
fn signed_put(host: SocketAddr, time: &str, path: &str, body: &[u8]) -> Vec<u8> {
    const SIGNED: &str = "host;x-amz-content-sha256;x-amz-date";
    let payload = "x-amz-content-sha256:UNSIGNED-PAYLOAD".to_owned();
    let date = format!("x-amz-date:{time}");
    let canonical =
        format!("PUT\n{path}\n\nhost:{host}\n{payload}\n{date}\n\n{SIGNED}\nUNSIGNED-PAYLOAD");
    let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
    let digest = hex::encode(Sha256::digest(canonical));
    let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{digest}");
    let secret = format!("AWS4{PASSWORD}").into_bytes();
    let signature = hex::encode(scope.split('/').chain([&*text]).fold(secret, hmac));
    let authorization = format!(
        "Authorization: AWS4-HMAC-SHA256 Credential={USER}/{scope}, SignedHeaders={SIGNED}, \
         Signature={signature}"
    );
    let headers = [payload, date, authorization];
    http::request(host, &format!("PUT {path}"), &headers, body)
}

fn hmac(key: Vec<u8>, text: &str) -> Vec<u8> {
    let mac = Hmac::<Sha256>::new_from_slice(&key).expect("HMAC takes a key of any length");
    mac.chain_update(text).finalize().into_bytes().to_vec()
}
