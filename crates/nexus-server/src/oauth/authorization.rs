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
use super::documents;
use super::messages::{Failure, INVALID_REQUEST, Parameters, Reply};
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
    /// The host that published the client's description, if the node has read one.
    client_host: Option<String>,
    is_document_unreachable: bool,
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
    /// This may fetch the client's metadata document, which only a person who has signed in may cause.
    async fn parse(shared: &Shared, parts: &Parts) -> Result<Self, Failure> {
        let sent = parameters(parts)?;
        let client_id = sent.require("client_id")?.to_owned();
        let client_host = documents::host_of(&client_id)?.map(str::to_ascii_lowercase);
        let described = match client_host {
            Some(_) => documents::fetch(shared, &client_id).await?,
            None => Some(Client::from_id(&client_id)?),
        };
        // No client id carries any rights, and anybody may register any redirect URI. A client whose
        // document is out of reach therefore counts as a registered one, for which no host vouches.
        let is_document_unreachable = described.is_none();
        let client = match described {
            Some(client) => client,
            None => Client::nameless(sent.require("redirect_uri")?)?,
        };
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
            client_host: client_host.filter(|_| !is_document_unreachable),
            is_document_unreachable,
            callback,
            challenge,
            audience: audience.unwrap_or_else(|| MCP.to_owned()),
            rights_max: sent.rights_max(),
        })
    }

    /// Returns what the consent page shows.
    fn description(&self, shared: &Shared) -> Reply {
        Reply(json!({
            "client_name": self.client.name(),
            "client_host": self.client_host,
            "is_document_unreachable": self.is_document_unreachable,
            "zone": shared.app.zone_id,
            "may_write": self.rights_max > Rights::ReadOnly,
            "return_to": self.callback.with("error", "access_denied"),
        }))
    }
}

fn parameters(parts: &Parts) -> Result<Parameters, Failure> {
    Parameters::parse(parts.uri.query().unwrap_or_default())
}

/// Checks as much of a request as a stranger may have checked, and describes it.
async fn describe_for_anybody(shared: &Shared, parts: &Parts) -> Result<Reply, Failure> {
    if documents::host_of(parameters(parts)?.require("client_id")?)?.is_some() {
        return Ok(Reply(
            json!({ "zone": shared.app.zone_id, "needs_login": true }),
        ));
    }
    Ok(Authorization::parse(shared, parts)
        .await?
        .description(shared))
}

fn require_browser(parts: &Parts) -> Result<(), Error> {
    match bearer(&parts.headers) {
        None => Ok(()),
        Some(_) => Err(Error::denied(
            "only a browser's login can give consent; with a key, use `nexus delegate`",
        )),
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
    match describe_for_anybody(&shared, &parts).await {
        Err(failure) if !accepted.contains("text/html") => Err(failure),
        Ok(description) if accepted == "application/json" => Ok(description.into_response()),
        _ => {
            // A relative URL keeps the zone, and any path that a proxy has removed.
            let query = parts.uri.query().unwrap_or_default();
            Ok(Redirect::to(&format!("../console/authorize?{query}")).into_response())
        }
    }
}

/// Describes the authorisation request in the query to a person who has signed in.
pub(super) async fn describe(
    Extension(shared): Extension<Shared>,
    parts: Parts,
) -> Result<Reply, Failure> {
    require_browser(&parts)?;
    Ok(Authorization::parse(&shared, &parts)
        .await?
        .description(&shared))
}

/// Grants the authorisation request in the query, with the delegation in the body.
pub(super) async fn consent(
    Extension(shared): Extension<Shared>,
    Zone(zone): Zone,
    parts: Parts,
    body: Body,
) -> Answer<Reply> {
    require_browser(&parts)?;
    let request = Authorization::parse(&shared, &parts).await;
    let request = request.map_err(|failure| failure.error)?;
    let body = whole(&parts.headers, body, &shared).await?;
    let access: Delegate =
        serde_json::from_slice(&body).map_err(|error| wrong(in_words(&error)))?;
    if access.rights > request.rights_max
        || access.propose && request.rights_max == Rights::ReadOnly
    {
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
