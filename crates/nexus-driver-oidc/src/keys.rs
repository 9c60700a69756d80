//! Selects the provider's signing keys that match a token, and verifies the token's signature.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use nexus_kernel::{Error, Result};
use serde_json::Value;

use crate::claims::Claims;
use crate::crypto::verify;
use crate::error::Check;

pub(crate) const TOKEN_MAX: usize = 64 << 10;

/// An unverified token. Keys and URLs in its header are never used.
pub(crate) struct Token<'a> {
    /// The encoded header and claims, which the signature covers.
    message: &'a [u8],
    claims: Vec<u8>,
    signature: Vec<u8>,
    algorithm: Algorithm,
    key_id: Option<String>,
}

impl<'a> Token<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self> {
        Check::Form.holds(text.len() <= TOKEN_MAX)?;
        let header = jsonwebtoken::decode_header(text).map_err(|_| Check::Form.failed())?;
        Check::Algorithm.holds(header.alg.family() != AlgorithmFamily::Hmac)?;
        // The only supported extension is `b64` with its default value (RFC 7797).
        Check::Form.holds(match header.extras.get::<bool>("b64") {
            Ok(None) => header.crit.is_none(),
            Ok(Some(true)) => header.crit.is_none_or(|names| names == ["b64"]),
            _ => false,
        })?;
        let (message, signature) = split_last(text)?;
        Ok(Self {
            message: message.as_bytes(),
            claims: split_last(message)?.1,
            signature,
            algorithm: header.alg,
            key_id: header.kid,
        })
    }
}

/// Splits off the last part of a token, and decodes that part.
fn split_last(text: &str) -> Result<(&str, Vec<u8>)> {
    let (rest, last) = text.rsplit_once('.').ok_or_else(|| Check::Form.failed())?;
    let last = BASE64_URL_SAFE_NO_PAD.decode(last);
    Ok((rest, last.map_err(|_| Check::Form.failed())?))
}

struct Key {
    id: Option<String>,
    /// Entra publishes keys without an algorithm.
    algorithm: Option<Algorithm>,
    public: DecodingKey,
}

impl Key {
    /// Parses a JWK. Returns `None` for an unknown key type or an encryption key, which Keycloak
    /// publishes.
    fn of(jwk: &Value) -> Option<Self> {
        let text = |name: &str| jwk[name].as_str();
        let number = |name| text(name).map(|number| number.trim_end_matches('='));
        let operations = jwk["key_ops"].as_array();
        if text("use").is_some_and(|purpose| purpose != "sig")
            || operations.is_some_and(|all| all.iter().all(|operation| operation != "verify"))
        {
            return None;
        }
        let public = match (text("kty")?, text("crv")) {
            ("RSA", _) => DecodingKey::from_rsa_components(number("n")?, number("e")?),
            ("EC", Some("P-256" | "P-384")) => {
                DecodingKey::from_ec_components(number("x")?, number("y")?)
            }
            ("OKP", Some("Ed25519")) => DecodingKey::from_ed_components(number("x")?),
            _ => return None,
        };
        Some(Self {
            id: text("kid").map(str::to_owned),
            algorithm: text("alg").map(str::parse).transpose().ok()?,
            public: public.ok()?,
        })
    }

    fn fits(&self, token: &Token<'_>) -> bool {
        (token.key_id.is_none() || token.key_id == self.id)
            && self.public.family() == token.algorithm.family()
            && self.algorithm.is_none_or(|only| only == token.algorithm)
    }
}

/// The provider's signing keys. The set is empty if the provider has withdrawn them all.
pub(crate) struct Keys(Vec<Key>);

impl Keys {
    pub(crate) fn of(jwks: &Value) -> Result<Self> {
        let keys = jwks["keys"].as_array().ok_or_else(|| {
            Error::unavailable(
                "the identity provider's key set has no list of keys; check its jwks_uri",
            )
        })?;
        Ok(Self(keys.iter().filter_map(Key::of).collect()))
    }

    /// Returns the token's claims if one of the keys signed it, or `None` if a newer key may have
    /// signed it.
    pub(crate) fn open(&self, token: &Token<'_>) -> Result<Option<Claims>> {
        let mut key_is_known = false;
        for key in self.0.iter().filter(|key| key.fits(token)) {
            if verify(
                token.algorithm,
                &key.public,
                token.message,
                &token.signature,
            ) {
                let claims = serde_json::from_slice(&token.claims);
                return claims.map(Some).map_err(|_| Check::Claims.failed());
            }
            key_is_known = token.key_id.is_some();
        }
        if key_is_known {
            Err(Check::Signature.failed())
        } else {
            Ok(None)
        }
    }
}
