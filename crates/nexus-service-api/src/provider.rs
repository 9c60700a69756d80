//! Somebody else who says who people are.

use async_trait::async_trait;
use nexus_kernel::{Result, Timestamp};

/// A provider of OpenID Connect.
///
/// # Errors
///
/// `Unauthenticated` with the check that failed, `Unavailable` when the provider does not answer as it should.
#[async_trait]
pub trait IdentityProvider: Send + Sync + 'static {
    /// Where a browser goes to sign in.
    async fn sign_in_address(&self, attempt: &SignInAttempt) -> Result<String>;

    /// Who signed in, by the code that the browser came back with.
    async fn redeem(&self, attempt: &SignInAttempt, code: &str) -> Result<Vouched>;

    /// Whose token a program has sent.
    async fn verify(&self, token: &str) -> Result<Vouched>;

    /// The login name in a valid token whose `sub` claim is a login, and not the permanent subject that
    /// [`verify`](Self::verify) returns. An account that has this login as its subject is moved to the permanent one.
    async fn login_subject(&self, token: &str) -> Result<Option<String>> {
        let _ = token;
        Ok(None)
    }
}

/// What ties the provider's answer to one browser's question: three texts of 64 hexadecimal digits that nobody
/// can guess.
#[derive(Clone)]
pub struct SignInAttempt {
    /// Comes back in the address.
    pub state: String,
    /// Comes back in the token.
    pub nonce: String,
    /// Of PKCE: the provider sees its hash first, and itself with the code.
    pub verifier: String,
}

/// Whom a provider vouches for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Vouched {
    /// The provider.
    pub issuer: String,
    /// Its name for them, which never changes.
    pub subject: String,
    /// Their e-mail address, if the provider has verified it.
    pub email: Option<String>,
    /// When the token ends.
    pub expires: Timestamp,
}
