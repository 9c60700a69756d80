//! OpenID Connect discovery: fetches the provider's endpoints and signing keys.

use nexus_kernel::{Error, Result};
use reqwest::Client;
use serde::Deserialize;
use url::Url;

use crate::config::address;
use crate::http::ask;
use crate::keys::Keys;

#[derive(Deserialize)]
struct Document {
    issuer: String,
    authorization_endpoint: Option<String>,
    token_endpoint: Option<String>,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

pub(crate) struct ProviderMetadata {
    /// The issuer, exactly as the provider spells it.
    pub(crate) issuer: String,
    /// Only sign-in uses these two. Issuers for workloads omit them (GitHub Actions) or put a URN there (Amazon EKS).
    authorization: Option<String>,
    token: Option<String>,
    pub(crate) userinfo: Option<Url>,
    /// Whether the client secret is sent in the form body instead of the default `Authorization`
    /// header.
    pub(crate) secret_in_form: bool,
    pub(crate) keys: Keys,
}

/// The endpoints of the code flow.
pub(crate) struct CodeFlow {
    pub(crate) authorization: Url,
    pub(crate) token: Url,
}

impl ProviderMetadata {
    pub(crate) fn code_flow(&self) -> Result<CodeFlow> {
        let (Some(authorization), Some(token)) = (&self.authorization, &self.token) else {
            return Err(Error::unsupported(
                "the identity provider does not support browser sign-in, because it \
                 publishes no authorization_endpoint or token_endpoint; send its token in \
                 place of an API key, or sign in with a password",
            ));
        };
        let endpoint = |name, text: &str| {
            endpoint(&self.issuer, text).map_err(|why| why.with("endpoint", name))
        };
        Ok(CodeFlow {
            authorization: endpoint("authorization", authorization)?,
            token: endpoint("token", token)?,
        })
    }
}

pub(crate) async fn discover(http: &Client, issuer: &str) -> Result<ProviderMetadata> {
    // The issuers of Auth0 and Authentik end with a slash, which users may omit.
    let issuer = issuer.trim_end_matches('/');
    let request = http.get(format!("{issuer}/.well-known/openid-configuration"));
    let document: Document = ask("discovery", request).await?.json()?;
    if document.issuer.trim_end_matches('/') != issuer {
        let message = if document.issuer.contains("{tenantid}") {
            "the configured issuer covers all Entra tenants; put one tenant's id in the \
             issuer URL"
        } else {
            "the identity provider's name differs from the configured issuer; set the \
             issuer to that name"
        };
        let name = format!("{:.200}", document.issuer);
        return Err(Error::unavailable(message).with("name", name.escape_debug()));
    }
    let endpoint =
        |name, text: &str| endpoint(issuer, text).map_err(|why| why.with("endpoint", name));
    let keys = http.get(endpoint("keys", &document.jwks_uri)?);
    let userinfo = document.userinfo_endpoint.as_deref();
    let methods = document.token_endpoint_auth_methods_supported;
    let offers = |method| methods.iter().flatten().any(|offered| offered == method);
    Ok(ProviderMetadata {
        issuer: document.issuer,
        authorization: document.authorization_endpoint,
        token: document.token_endpoint,
        userinfo: userinfo
            .map(|text| endpoint("userinfo", text))
            .transpose()?,
        secret_in_form: offers("client_secret_post") && !offers("client_secret_basic"),
        keys: Keys::of(&ask("keys", keys).await?.json()?)?,
    })
}

/// Parses an endpoint URL. It may be on another host, as Google's are, but may use `http` only if
/// the issuer does.
pub(crate) fn endpoint(issuer: &str, text: &str) -> Result<Url> {
    let is_safe = |url: &Url| url.scheme() == "https" || issuer.starts_with("http:");
    address(text).ok().filter(is_safe).ok_or_else(|| {
        Error::unavailable(
            "the identity provider publishes an endpoint that is not a plain https URL; check \
             the provider's public URL setting",
        )
    })
}
