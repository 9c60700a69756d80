//! The certificate of a node's port.

use std::sync::Arc;

use nexus_kernel::{Error, Result};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use sha2::{Digest, Sha256};

/// A certificate with its key.
#[derive(Clone)]
pub struct Tls {
    config: Arc<ServerConfig>,
    fingerprint: String,
}

impl Tls {
    /// From a chain, the node's own certificate first, and its key; both in PEM.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for what is no certificate, no key, or the key of another one.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Self> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain).collect();
        let chain = chain.unwrap_or_default();
        let own = chain.first().ok_or_else(|| {
            Error::invalid("the file holds no certificate; it is PEM, with BEGIN CERTIFICATE")
        })?;
        let fingerprint = format!("sha256:{}", hex::encode(Sha256::digest(own)));
        // Why it cannot be read is left out: that may quote it.
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| {
            Error::invalid("the file holds no private key; it is PEM, without a passphrase")
        })?;
        #[expect(
            deprecated,
            reason = "ring is the one provider here, and has no post-quantum algorithms"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .and_then(|config| config.with_no_client_auth().with_single_cert(chain, key))
            .map_err(|error| {
                Error::invalid("certificate and key cannot be used; check that they belong together, and that the node's own certificate comes first")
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

    /// What clients know the certificate by: `sha256:` and its hash.
    #[must_use]
    pub fn fingerprint(&self) -> &str {
        &self.fingerprint
    }
}
