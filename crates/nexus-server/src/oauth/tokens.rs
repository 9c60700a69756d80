//! The token endpoint, and the revocation endpoint (RFC 7009).

use axum::body::Body;
use axum::extract::Extension;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::request::Parts;
use nexus_app::TokenRequest;
use nexus_service_api::Rights;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::clients::normalised;
use super::messages::{Failure, INVALID_REQUEST, Parameters, Reply};
use crate::issuer::issuer;
use crate::rest::whole;
use crate::shared::Shared;

async fn form(shared: &Shared, parts: &Parts, body: Body) -> Result<Parameters, Failure> {
    let body = whole(&parts.headers, body, shared).await?;
    Parameters::parse(&String::from_utf8_lossy(&body))
}

/// Returns the S256 challenge of a PKCE verifier (RFC 7636).
fn challenge_of(verifier: &str) -> Result<String, Failure> {
    match verifier.len() {
        43..=128 => Ok(URL_SAFE_NO_PAD.encode(Sha256::digest(verifier.as_bytes()))),
        _ => Err(Failure::new(
            INVALID_REQUEST,
            "`code_verifier` must have 43 to 128 characters",
        )),
    }
}

pub(super) async fn exchange(
    Extension(shared): Extension<Shared>,
    parts: Parts,
    body: Body,
) -> Result<Reply, Failure> {
    let sent = form(&shared, &parts, body).await?;
    let (secret, challenge) = match sent.require("grant_type")? {
        "authorization_code" => (
            sent.require("code")?,
            Some(challenge_of(sent.require("code_verifier")?)?),
        ),
        "refresh_token" => (sent.require("refresh_token")?, None),
        _ => {
            return Err(Failure::new(
                "unsupported_grant_type",
                "`grant_type` must be `authorization_code` or `refresh_token`; a program without a \
                 person uses an API key",
            ));
        }
    };
    let request = TokenRequest {
        secret: secret.to_owned(),
        client_id: sent.require("client_id")?.to_owned(),
        redirect_uri: sent
            .get("redirect_uri")
            .filter(|_| challenge.is_some())
            .map(normalised),
        challenge,
        audience: sent.audience(&issuer(&shared, &parts))?,
        rights_max: sent.rights_max(),
    };
    let tokens = shared.services.people()?.oauth().exchange(request).await?;
    let scope = match tokens.rights {
        Rights::ReadOnly => "read",
        _ => "read write",
    };
    Ok(Reply(json!({
        "token_type": "Bearer",
        "access_token": tokens.access,
        "expires_in": tokens.expires_in_seconds,
        "refresh_token": tokens.refresh,
        "scope": scope,
    })))
}

pub(super) async fn revoke(
    Extension(shared): Extension<Shared>,
    parts: Parts,
    body: Body,
) -> Result<Reply, Failure> {
    let sent = form(&shared, &parts, body).await?;
    shared
        .services
        .people()?
        .oauth()
        .revoke(sent.require("token")?)
        .await?;
    Ok(Reply(json!({})))
}
