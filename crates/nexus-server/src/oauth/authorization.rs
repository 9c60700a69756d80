//! The authorisation endpoint, and the route to which the console's consent page sends a person's choice.
//!
//! Anybody can register a redirect URI, so the browser goes there only after a click, even with an
//! error. The node would otherwise be an open redirector.

use axum::body::Body;
use axum::extract::Extension;
use axum::response::{IntoResponse, Redirect, Response};
use http::header::ACCEPT;
use http::request::Parts;
use nexus_api::Delegate;
use nexus_app::Consent;
use nexus_app::encoded::wrong;
use nexus_kernel::Error;
use nexus_service_api::Rights;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

use super::clients::{Client, normalised};
use super::messages::{Failure, INVALID_REQUEST, Parameters, Reply};
use crate::console;
use crate::credential::bearer;
use crate::issuer::issuer;
use crate::protocol::MCP;
use crate::rest::{Answer, Zone, whole};
use crate::shared::Shared;
use crate::wrong_json::in_words;

/// The length of a SHA-256 hash in Base64 without padding.
const CHALLENGE_BYTES: usize = 43;

/// A valid authorisation request.
struct Authorization {
    client: Client,
    client_id: String,
    callback: Callback,
    challenge: String,
    audience: String,
    rights_max: Rights,
}

/// Where the response to an authorisation request goes.
struct Callback {
    uri: String,
    issuer: String,
    state: Option<String>,
}

impl Callback {
    fn with(&self, name: &str, value: &str) -> String {
        let state = self.state.as_deref().map(|state| ("state", state));
        let mut url = self.uri.clone();
        for (name, value) in [(name, value), ("iss", self.issuer.as_str())]
            .into_iter()
            .chain(state)
        {
            let separator = if url.contains('?') { '&' } else { '?' };
            url += &format!(
                "{separator}{name}={}",
                utf8_percent_encode(value, NON_ALPHANUMERIC)
            );
        }
        url
    }
}

impl Authorization {
    fn parse(shared: &Shared, parts: &Parts) -> Result<Self, Failure> {
        let sent = Parameters::parse(parts.uri.query().unwrap_or_default())?;
        let client_id = sent.require("client_id")?.to_owned();
        let client = Client::from_id(&client_id)?;
        let uri = client.redirect_uri(sent.get("redirect_uri")).ok_or_else(|| {
            Failure::new(
                INVALID_REQUEST,
                "the client has not registered this `redirect_uri`; start again from the assistant",
            )
        })?;
        let callback = Callback {
            uri: uri.to_owned(),
            issuer: issuer(shared, parts),
            state: sent.get("state").map(str::to_owned),
        };
        let returning = |failure: Failure| Failure {
            return_to: Some(callback.with("error", failure.code)),
            ..failure
        };
        let challenge = challenge(&sent).map_err(returning)?.to_owned();
        let audience = sent.audience(&callback.issuer).map_err(returning)?;
        Ok(Self {
            client,
            client_id,
            callback,
            challenge,
            audience: audience.unwrap_or_else(|| MCP.to_owned()),
            rights_max: sent.rights_max(),
        })
    }
}

/// Checks that the request is for a code with PKCE, and returns the challenge.
fn challenge(sent: &Parameters) -> Result<&str, Failure> {
    if sent.require("response_type")? != "code" {
        return Err(Failure::new(
            "unsupported_response_type",
            "`response_type` must be `code`",
        ));
    }
    if sent
        .get("response_mode")
        .is_some_and(|mode| mode != "query")
    {
        return Err(Failure::new(
            INVALID_REQUEST,
            "`response_mode` must be `query`",
        ));
    }
    match (
        sent.get("code_challenge_method"),
        sent.get("code_challenge"),
    ) {
        (Some("S256"), Some(challenge)) if challenge.len() == CHALLENGE_BYTES => Ok(challenge),
        _ => Err(Failure::new(
            INVALID_REQUEST,
            "PKCE is required; send a `code_challenge` of 43 characters, with the method S256",
        )),
    }
}

/// Sends a browser to the consent page. That page repeats the request for JSON, to learn what to show.
pub(super) async fn authorize(
    Extension(shared): Extension<Shared>,
    parts: Parts,
) -> Result<Response, Failure> {
    let accepted = parts
        .headers
        .get(ACCEPT)
        .and_then(|it| it.to_str().ok())
        .unwrap_or_default();
    match Authorization::parse(&shared, &parts) {
        Err(failure) if !accepted.contains("text/html") => Err(failure),
        Ok(request) if accepted == "application/json" => Ok(Reply(json!({
            "client_name": request.client.name(),
            "zone": shared.app.zone_id,
            "may_write": request.rights_max > Rights::ReadOnly,
            "return_to": request.callback.with("error", "access_denied"),
        }))
        .into_response()),
        _ => {
            let (console, query) = (
                console::path(&shared.app.zone_id),
                parts.uri.query().unwrap_or_default(),
            );
            Ok(Redirect::to(&format!("{console}authorize?{query}")).into_response())
        }
    }
}

/// Grants the authorisation request in the query, with the delegation in the body.
pub(super) async fn consent(
    Extension(shared): Extension<Shared>,
    Zone(zone): Zone,
    parts: Parts,
    body: Body,
) -> Answer<Reply> {
    if bearer(&parts.headers).is_some() {
        return Err(Error::denied(
            "only a browser's login can give consent; with a key, use `nexus delegate`",
        )
        .into());
    }
    let request = Authorization::parse(&shared, &parts).map_err(|failure| failure.error)?;
    let body = whole(&parts.headers, body, &shared).await?;
    let access: Delegate =
        serde_json::from_slice(&body).map_err(|error| wrong(in_words(&error)))?;
    if access.rights > request.rights_max {
        return Err(Error::invalid("the client has not asked for these rights; grant less").into());
    }
    let consent = Consent {
        access,
        client_id: request.client_id,
        redirect_uri: normalised(&request.callback.uri),
        challenge: request.challenge,
        audience: request.audience,
    };
    let code = shared
        .services
        .people()?
        .oauth()
        .grant(zone.context(), consent)
        .await?;
    Ok(Reply(
        json!({ "return_to": request.callback.with("code", &code) }),
    ))
}
