//! Signs outgoing HTTP requests with the symmetric `v1` scheme of the Standard Webhooks
//! specification.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use nexus_kernel::Result;
use nexus_service_api::HttpRequest;
use nexus_services::vault::StoredSecret;
use sha2::Sha256;

use crate::context::ZoneContext;

/// A signing key, encoded in Base64. It is stored as a [`StoredSecret`].
pub(crate) struct Secret(String);

impl Secret {
    pub(crate) fn new(context: &ZoneContext) -> Self {
        Self(STANDARD.encode(context.random::<32>()))
    }

    /// Returns the stored form of the key, bound to the `url` whose requests it signs.
    pub(crate) fn stored(&self, context: &ZoneContext, url: &str) -> StoredSecret {
        StoredSecret::new(&context.vault, url, &self.0)
    }

    pub(crate) fn open(context: &ZoneContext, url: &str, stored: &StoredSecret) -> Result<Self> {
        stored.open(&context.vault, url).map(Self)
    }

    /// Returns the key in the `whsec_` format that verification libraries accept.
    pub(crate) fn reveal(&self) -> String {
        format!("whsec_{}", self.0)
    }

    fn sign(&self, id: &str, seconds: i64, body: &[u8]) -> String {
        let key = STANDARD
            .decode(&self.0)
            .expect("the key was encoded as Base64 by this module");
        let mut mac =
            Hmac::<Sha256>::new_from_slice(&key).expect("HMAC accepts a key of any length");
        mac.update(format!("{id}.{seconds}.").as_bytes());
        mac.update(body);
        format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
    }
}

/// A JSON message to be signed and posted to a URL.
pub(crate) struct OutgoingMessage<'a> {
    pub url: &'a str,
    /// The message id, which stays the same on every retry.
    pub id: &'a str,
    pub content_type: &'static str,
    pub body: Bytes,
    pub timeout: Duration,
    pub answer_bytes_max: usize,
}

impl OutgoingMessage<'_> {
    pub(crate) fn signed<'s>(
        self,
        now: i64,
        secrets: impl IntoIterator<Item = &'s Secret>,
    ) -> HttpRequest {
        let seconds = now / 1_000_000_000;
        let signatures: Vec<_> = secrets
            .into_iter()
            .map(|secret| secret.sign(self.id, seconds, &self.body))
            .collect();
        let headers = [
            ("content-type", self.content_type.to_owned()),
            ("webhook-id", self.id.to_owned()),
            ("webhook-timestamp", seconds.to_string()),
            ("webhook-signature", signatures.join(" ")),
        ];
        HttpRequest {
            method: "POST".into(),
            url: self.url.to_owned(),
            headers: headers.map(|(name, value)| (name.to_owned(), value)).into(),
            body: self.body,
            timeout: self.timeout,
            answer_bytes_max: self.answer_bytes_max,
        }
    }
}
