//! Validates the claims of a JWT: issuer, audience, subject, validity period and nonce.

use nexus_kernel::{Result, Timestamp};
use nexus_service_api::VerifiedIdentity;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::error::Check;

const SECOND: i64 = 1_000_000_000;
/// The clock skew that is tolerated between the node and the provider.
const LEEWAY: i64 = 60 * SECOND;
/// The prefix of Okta's user ids.
const OKTA_USER: &str = "00u";

#[derive(Deserialize)]
pub(crate) struct Claims {
    iss: String,
    aud: Audience,
    azp: Option<String>,
    nonce: Option<String>,
    exp: f64,
    nbf: Option<f64>,
    iat: Option<f64>,
    /// Present in a logout token, which otherwise looks like an ID token.
    events: Option<IgnoredAny>,
    /// Present in a token that is valid only with a proof of possession, which Nexus does not
    /// check.
    cnf: Option<IgnoredAny>,
    /// These three identify Okta's access tokens and their holders. Other providers give them any type.
    jti: Option<Value>,
    cid: Option<Value>,
    uid: Option<Value>,
    #[serde(flatten)]
    pub(crate) person: Person,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Audience {
    One(String),
    Many(Vec<String>),
}

/// The claims about a user that appear both in a token and in the userinfo response.
#[derive(Deserialize)]
pub(crate) struct Person {
    pub(crate) sub: String,
    email: Option<String>,
    email_verified: Option<Value>,
    /// Entra's replacement for `email_verified`.
    xms_edov: Option<Value>,
}

impl Claims {
    pub(crate) fn vouch(
        &self,
        issuer: &str,
        audience: &str,
        now: Timestamp,
    ) -> Result<VerifiedIdentity> {
        Check::Issuer.holds(is_issuer(&self.iss, issuer))?;
        if !self.audiences().iter().any(|one| one == audience) {
            return Err(Check::Audience.failed().with("audience", audience));
        }
        let subject = self.subject().filter(|subject| !subject.is_empty());
        let subject = subject.ok_or_else(|| Check::Claims.failed())?;
        Check::Purpose.holds(self.events.is_none() && self.cnf.is_none())?;
        let expires = moment(self.exp);
        Check::Expiry.holds(now < expires.plus_nanos(LEEWAY))?;
        let mut starts = self.nbf.into_iter().chain(self.iat).map(moment);
        Check::Start.holds(starts.all(|start| start <= now.plus_nanos(LEEWAY)))?;
        Ok(VerifiedIdentity {
            issuer: issuer.to_owned(),
            subject: subject.to_owned(),
            email: self.person.verified_email(),
            expires,
        })
    }

    /// The holder's permanent id.
    ///
    /// In Okta's access tokens `sub` is a login name, which users may be able to choose. Their `uid` is the `sub` of
    /// the same user's ID tokens, and a token without `uid` belongs to the client `cid` itself.
    fn subject(&self) -> Option<&str> {
        match (self.okta_client(), &self.uid) {
            (None, _) => Some(&self.person.sub),
            (Some(_), Some(user)) => user.as_str(),
            // The person who registers a client can choose its id, so it could imitate a user id.
            (Some(client), None) => Some(client).filter(|client| !client.starts_with(OKTA_USER)),
        }
    }

    /// The login in a user's access token from Okta. It must contain `@`, so it cannot be a user's or client's id.
    pub(crate) fn login(&self) -> Option<&str> {
        let is_of_user = self.okta_client().is_some() && self.uid.is_some();
        Some(self.person.sub.as_str()).filter(|login| is_of_user && login.contains('@'))
    }

    /// Returns the client id if this is an Okta access token. The issuer cannot show that, because
    /// Okta has custom domains. Neither can `uid`, which at other providers can be an attribute
    /// that users edit. No user chooses `jti`.
    fn okta_client(&self) -> Option<&str> {
        let is_access_token = self.jti.as_ref()?.as_str()?.starts_with("AT.");
        self.cid.as_ref()?.as_str().filter(|_| is_access_token)
    }

    /// Checks `azp` and `nonce`. This applies only to browser sign-in: in a program's token, `azp`
    /// names that program.
    pub(crate) fn check_attempt(&self, client_id: &str, nonce: &str) -> Result<()> {
        Check::Party.holds(match &self.azp {
            Some(party) => party == client_id,
            None => self.audiences().len() == 1,
        })?;
        Check::Nonce.holds(self.nonce.as_deref() == Some(nonce))
    }

    fn audiences(&self) -> &[String] {
        match &self.aud {
            Audience::One(one) => std::slice::from_ref(one),
            Audience::Many(many) => many,
        }
    }
}

impl Person {
    /// Returns whether the claims contain both an email address and its verification status.
    pub(crate) fn has_email_status(&self) -> bool {
        self.email.is_some() && self.is_verified().is_some()
    }

    pub(crate) fn verified_email(&self) -> Option<String> {
        let is_verified = self.is_verified()?;
        self.email
            .clone()
            .filter(|email| is_verified && !email.is_empty())
    }

    /// Returns the verification status. Cognito encodes the boolean as a string.
    fn is_verified(&self) -> Option<bool> {
        let said = self.email_verified.as_ref().or(self.xms_edov.as_ref())?;
        Some(said.as_bool().unwrap_or(said == "true"))
    }
}

/// Compares issuers exactly, except for Google, which omits the URL scheme in some tokens.
pub(crate) fn is_issuer(said: &str, issuer: &str) -> bool {
    said == issuer || (said, issuer) == ("accounts.google.com", "https://accounts.google.com")
}

/// Converts a JWT time to a timestamp, truncating to whole seconds and saturating on overflow.
fn moment(seconds: f64) -> Timestamp {
    Timestamp((seconds as i64).saturating_mul(SECOND))
}
