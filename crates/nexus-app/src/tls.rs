//! The TLS certificate and private key of a node's port.

use std::sync::Arc;

use nexus_kernel::{Error, Result};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha2::{Digest, Sha256};

/// A TLS certificate with its private key.
#[derive(Clone)]
pub struct Tls {
    config: Arc<ServerConfig>,
    fingerprint: String,
}

impl Tls {
    /// Parses a certificate chain and its private key, both in PEM. The node's own certificate must
    /// come first in the chain.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the chain or the key cannot be parsed, or if they do not match.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Self> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain).collect();
        let chain = chain.unwrap_or_default();
        let own = chain.first().ok_or_else(|| {
            Error::invalid(
                "the file contains no certificate; expected PEM with a BEGIN CERTIFICATE line",
            )
        })?;
        let fingerprint = format!("sha256:{}", hex::encode(Sha256::digest(own)));
        // The parser's error is omitted because it might quote the key.
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| {
            Error::invalid("the file contains no private key; expected PEM without a passphrase")
        })?;
        #[expect(
            deprecated,
            reason = "ring is the only provider used here, and has no post-quantum algorithms"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .and_then(|config| config.with_no_client_auth().with_single_cert(chain, key))
            .map_err(|error| {
                Error::invalid(
                    "the certificate and key cannot be used; check that they match, and that \
                     the node's own certificate comes first",
                )
                .with("cause", error)
            })?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Self {
            config: Arc::new(config),
            fingerprint,
        })
    }

    #[doc(hidden)]
    #[must_use]
    pub fn config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.config)
    }

    /// Returns the fingerprint by which clients identify the certificate: `sha256:` followed by its
    /// hash in hexadecimal.
    #[must_use]
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }
}
