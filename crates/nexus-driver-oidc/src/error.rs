//! The errors for rejected tokens and authorisation codes. No error quotes a token, a code, or the
//! provider's description of them.

use nexus_kernel::Error;

/// The check that failed. The error names it in the context field `check`.
#[derive(Clone, Copy)]
pub(crate) enum Check {
    Form,
    Algorithm,
    Key,
    Signature,
    Claims,
    Purpose,
    Issuer,
    Audience,
    Party,
    Nonce,
    Expiry,
    Start,
    Code,
    Userinfo,
}

impl Check {
    pub(crate) fn holds(self, holds: bool) -> Result<(), Error> {
        if holds { Ok(()) } else { Err(self.failed()) }
    }

    pub(crate) fn failed(self) -> Error {
        let (name, message) = match self {
            Self::Form => (
                "form",
                "the token is not a JWT of at most 64 KiB with a supported signature \
                 algorithm; send an ID token, or an access token that is a signed JWT",
            ),
            Self::Algorithm => (
                "algorithm",
                "the token is signed with a shared secret; configure the identity \
                 provider to sign with RS256 or ES256",
            ),
            Self::Key => (
                "key",
                "the identity provider publishes no signing key for this token; get a new \
                 token",
            ),
            Self::Signature => (
                "signature",
                "the token's signature is invalid; get a new token from the identity \
                 provider",
            ),
            Self::Claims => (
                "claims",
                "the token lacks one of the claims iss, sub, aud and exp, or has a claim \
                 of the wrong type; check the identity provider's token settings",
            ),
            Self::Purpose => (
                "purpose",
                "the token is an event token, or requires proof of possession; send an ID \
                 token or a bearer token",
            ),
            Self::Issuer => (
                "issuer",
                "the token comes from another issuer; get a token from this node's \
                 identity provider",
            ),
            Self::Audience => (
                "audience",
                "the token has the wrong audience; get a token for this node's audience",
            ),
            Self::Party => (
                "azp",
                "the token does not name this node as its authorised party; sign in again",
            ),
            Self::Nonce => (
                "nonce",
                "the token belongs to another sign-in attempt; sign in again",
            ),
            Self::Expiry => (
                "expiry",
                "the token has expired; get a new one, or check this node's clock",
            ),
            Self::Start => (
                "start",
                "the token is not valid yet; check the clocks of this node and the identity provider",
            ),
            Self::Code => (
                "code",
                "the identity provider rejected the authorisation code as used, expired \
                 or from another attempt; sign in again",
            ),
            Self::Userinfo => (
                "userinfo",
                "the identity provider's userinfo describes a different user than the ID \
                 token; sign in again",
            ),
        };
        Error::unauthenticated(message).with("check", name)
    }
}

/// Translates the `error` field of a token endpoint's response (RFC 6749, 5.2). Returns `None` for
/// an unknown value.
pub(crate) fn of_token_endpoint(error: &str) -> Option<Error> {
    let message = match error {
        "invalid_grant" => return Some(Check::Code.failed()),
        "invalid_client" | "unauthorized_client" | "access_denied" => {
            "the identity provider rejected this node's client credentials or does not \
             authorise them; check client_id and client_secret"
        }
        "invalid_request" | "invalid_scope" | "unsupported_grant_type" => {
            "the identity provider rejected the token request; check that the client is \
             registered for the code flow, with the scopes openid and email"
        }
        _ => return None,
    };
    Some(Error::unavailable(message).with("answer", error))
}

/// Copies an error for another caller. The copy omits the cause, which has already been logged.
pub(crate) fn again(error: &Error) -> Error {
    let copy = Error::new(error.kind(), error.message().to_owned());
    error
        .context()
        .iter()
        .fold(copy, |copy, (name, value)| copy.with(name, value))
}
