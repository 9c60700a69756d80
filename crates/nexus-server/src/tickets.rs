//! A browser's `EventSource` and `WebSocket` can send no header, and a key must not stand in an
//! address, which proxies log. A ticket does: it opens the change feed and nothing else, for a minute.
//!
//! It is the credential itself, sealed with its end by a key that only this process has. So nothing
//! is stored, and a key that is revoked takes its tickets along.

use std::sync::OnceLock;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chacha20poly1305::XChaCha20Poly1305;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use http::Method;
use http::request::Parts;
use nexus_kernel::{Error, Result};

use crate::shared::Shared;

pub(crate) const LIFE_SECONDS: u32 = 60;
const OPENS: [&str; 2] = ["/api/v2/events", "/api/v2/events/ws"];
const NONCE_BYTES: usize = 24;

fn cipher(shared: &Shared) -> &'static XChaCha20Poly1305 {
    static CIPHER: OnceLock<XChaCha20Poly1305> = OnceLock::new();
    CIPHER.get_or_init(|| {
        let mut key = [0; 32];
        shared.app.entropy.fill(&mut key);
        XChaCha20Poly1305::new(&key.into())
    })
}

/// For this zone.
pub(crate) fn issue(shared: &Shared, secret: &str) -> String {
    let now = shared.app.clock.now();
    let end = now.plus_nanos(i64::from(LIFE_SECONDS) * 1_000_000_000);
    let plain = [&end.0.to_be_bytes(), secret.as_bytes()].concat();
    let mut nonce = [0; NONCE_BYTES];
    shared.app.entropy.fill(&mut nonce);
    let payload = Payload {
        msg: &plain,
        aad: shared.app.zone_id.as_bytes(),
    };
    let sealed = cipher(shared).encrypt(&nonce.into(), payload);
    let sealed = sealed.expect("a header is shorter than 256 GiB");
    URL_SAFE_NO_PAD.encode([&nonce[..], &sealed].concat())
}

/// The credential in the ticket of a request, if it has one where a ticket counts.
pub(crate) fn redeem(shared: &Shared, parts: &Parts) -> Result<Option<String>> {
    let counts = parts.method == Method::GET && OPENS.contains(&parts.uri.path());
    let query = parts.uri.query().filter(|_| counts).unwrap_or_default();
    let mut pairs = query.split('&');
    let Some(ticket) = pairs.find_map(|pair| pair.strip_prefix("ticket=")) else {
        return Ok(None);
    };
    open(shared, ticket).map(Some).ok_or_else(|| {
        Error::unauthenticated(
            "the ticket has run out, or is not of this zone and this start of the node; POST /api/v2/events/ticket gives another",
        )
    })
}

fn open(shared: &Shared, ticket: &str) -> Option<String> {
    let bytes = URL_SAFE_NO_PAD.decode(ticket).ok()?;
    let (nonce, msg) = bytes.split_first_chunk::<NONCE_BYTES>()?;
    let payload = Payload {
        msg,
        aad: shared.app.zone_id.as_bytes(),
    };
    let plain = cipher(shared).decrypt(nonce.into(), payload).ok()?;
    let (end, secret) = plain.split_first_chunk()?;
    let secret = String::from_utf8(secret.to_vec()).ok()?;
    (shared.app.clock.now().0 < i64::from_be_bytes(*end)).then_some(secret)
}
