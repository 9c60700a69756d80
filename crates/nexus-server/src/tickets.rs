//! Short-lived tickets for the change feed. A browser's `EventSource` and `WebSocket` cannot send
//! headers, and an API key must not appear in a URL, which proxies log. A ticket can: it opens only
//! the change feed, and only for one minute.
//!
//! A ticket is the credential and its expiry time, encrypted with a key that only this process has.
//! Nothing is stored, and revoking an API key also invalidates its tickets.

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

/// Issues a ticket that is valid only for this zone.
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

/// Returns the credential in a request's ticket, if the request has one and its route accepts
/// tickets.
pub(crate) fn redeem(shared: &Shared, parts: &Parts) -> Result<Option<String>> {
    let counts = parts.method == Method::GET && OPENS.contains(&parts.uri.path());
    let query = parts.uri.query().filter(|_| counts).unwrap_or_default();
    let mut pairs = query.split('&');
    let Some(ticket) = pairs.find_map(|pair| pair.strip_prefix("ticket=")) else {
        return Ok(None);
    };
    open(shared, ticket).map(Some).ok_or_else(|| {
        Error::unauthenticated(
            "the ticket has expired, belongs to another zone, or was issued before the \
             node restarted; get a new one with POST /api/v2/events/ticket",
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
