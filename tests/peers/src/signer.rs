//! Encodes S3 requests with AWS Signature Version 4. Bodies are unsigned, as they are over TLS.

use std::net::SocketAddr;

use anyhow::Result;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

use crate::http::{self, Connection};
use crate::load::{Client, Store};
use crate::process::output;
use crate::site::Site;

pub(crate) const BUCKET: &str = "bench";

pub(crate) struct Signer {
    address: SocketAddr,
    id: String,
    secret: String,
    /// The time in all signatures. Servers accept it for 15 minutes.
    time: String,
}

impl Signer {
    pub(crate) fn new(site: &Site, address: SocketAddr, id: &str, secret: &str) -> Result<Self> {
        let time = output(site.command("date").args(["-u", "+%Y%m%dT%H%M%SZ"]))?;
        Ok(Self {
            address,
            id: id.to_owned(),
            secret: secret.to_owned(),
            time: time.trim().to_owned(),
        })
    }

    /// `target` follows the name of [`BUCKET`]. Its query must be sorted and percent-encoded.
    pub(crate) fn request(&self, method: &str, target: &str, body: &[u8]) -> Vec<u8> {
        const SIGNED: &str = "host;x-amz-content-sha256;x-amz-date";
        let Self {
            address,
            id,
            secret,
            time,
        } = self;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let payload = "x-amz-content-sha256:UNSIGNED-PAYLOAD".to_owned();
        let date = format!("x-amz-date:{time}");
        let canonical = format!(
            "{method}\n/{BUCKET}{path}\n{query}\nhost:{address}\n{payload}\n{date}\n\n{SIGNED}\nUNSIGNED-PAYLOAD"
        );
        let scope = format!("{}/us-east-1/s3/aws4_request", &time[..8]);
        let digest = hex::encode(Sha256::digest(canonical));
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{digest}");
        let secret = format!("AWS4{secret}").into_bytes();
        let signature = hex::encode(scope.split('/').chain([&*text]).fold(secret, hmac));
        let authorization = format!(
            "Authorization: AWS4-HMAC-SHA256 Credential={id}/{scope}, SignedHeaders={SIGNED}, \
             Signature={signature}"
        );
        let line = format!("{method} /{BUCKET}{target}");
        http::request(*address, &line, &[payload, date, authorization], body)
    }
}

impl Store for Signer {
    fn put(&self, name: &str, value: &[u8]) -> Vec<u8> {
        self.request("PUT", &format!("/{name}"), value)
    }

    fn connect(&self) -> Result<Client> {
        let mut connection = Connection::open(self.address)?;
        Ok(Box::new(move |request| connection.send(request).map(drop)))
    }
}

fn hmac(key: Vec<u8>, text: &str) -> Vec<u8> {
    let mac = Hmac::<Sha256>::new_from_slice(&key).expect("HMAC takes a key of any length");
    mac.chain_update(text).finalize().into_bytes().to_vec()
}
