//! Selects the provider's signing keys that match a token, and verifies the token's signature.

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Validation};
use nexus_kernel::{Error, Result};
use serde_json::Value;

use crate::claims::Claims;
use crate::error::Check;

pub(crate) const TOKEN_MAX: usize = 64 << 10;

/// An unverified token. Keys and URLs in its header are never used.
pub(crate) struct Token<'a> {
    text: &'a str,
    algorithm: Algorithm,
    key_id: Option<String>,
}

impl<'a> Token<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self> {
        Check::Form.holds(text.len() <= TOKEN_MAX)?;
        let header = jsonwebtoken::decode_header(text).map_err(|_| Check::Form.failed())?;
        Check::Algorithm.holds(header.alg.family() != AlgorithmFamily::Hmac)?;
        Ok(Self {
            text,
            algorithm: header.alg,
            key_id: header.kid,
        })
    }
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
        // `Claims` checks expiry and audience itself, using the injected clock.
        let mut signature_only = Validation::new(token.algorithm);
        signature_only.required_spec_claims.clear();
        signature_only.validate_exp = false;
        signature_only.validate_aud = false;
        let mut key_is_known = false;
        for key in self.0.iter().filter(|key| key.fits(token)) {
            let opened = jsonwebtoken::decode(token.text, &key.public, &signature_only);
            match opened.map_err(jsonwebtoken::errors::Error::into_kind) {
                Ok(opened) => return Ok(Some(opened.claims)),
                Err(ErrorKind::InvalidSignature) => key_is_known = token.key_id.is_some(),
                Err(ErrorKind::Json(_)) => return Err(Check::Claims.failed()),
                Err(_) => return Err(Check::Form.failed()),
            }
        }
        if key_is_known {
            Err(Check::Signature.failed())
        } else {
            Ok(None)
        }
    }
}
