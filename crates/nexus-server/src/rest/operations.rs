//! Serves the operations of the operation table at their REST routes.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Extension, FromRequestParts, RawPathParams, Request};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST};
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use nexus_api::{Asks, CreateS3Credential, REPLICATION_HEADER, Verb};
use nexus_dispatch::{AnyRequest, ZoneClient};
use nexus_kernel::{Error, Result};

use super::conditions::refuse_conditions;
use super::description::REVISION;
use super::extract::{accepts, json_object, query, refuse_body, wrong_parameters};
use super::ndjson::{NDJSON, ndjson};
use super::parameters::Parameters;
use super::problem::Problem;
use crate::shared::Shared;
use crate::skipped_documents;
use nexus_app::encoded::{Answer, Served, WRONG_JSON};

/// The REST route of one operation.
struct Route {
    served: &'static Served,
    /// Converts URL parameters to the fields of the operation's request.
    parameters: Parameters,
}

pub(super) fn add(mut router: Router, table: &'static [Served]) -> Router {
    let addresses = table.iter().filter(|served| !served.row.address.is_empty());
    for served in addresses {
        let route = Arc::new(Route {
            served,
            parameters: Parameters::of(served),
        });
        let serve =
            move |Extension(shared), request| async move { route.serve(shared, request).await };
        let address = served.row.address;
        router = router.route(address, on(filter(served.row.verb), serve));
    }
    router
}

fn filter(verb: Verb) -> MethodFilter {
    match verb {
        Verb::Get => MethodFilter::GET,
        Verb::Post => MethodFilter::POST,
        Verb::Put => MethodFilter::PUT,
        Verb::Patch => MethodFilter::PATCH,
        Verb::Delete => MethodFilter::DELETE,
    }
}

impl Route {
    async fn serve(&self, shared: Shared, request: Request) -> Result<Response, Problem> {
        let (mut parts, body) = request.into_parts();
        let named = self.named(&mut parts, &shared).await?;
        let extensions = std::mem::take(&mut parts.extensions);
        let lines = accepts(&parts.headers, NDJSON);
        let host = host_of(&parts);
        let json = match self.served.row.asks {
            Asks::Query => {
                let given = query::<Vec<(String, String)>>(&parts.uri)?;
                if self.served.row.verb != Verb::Get {
                    refuse_conditions(&parts.headers)?;
                }
                refuse_body(Request::from_parts(parts, body), &shared).await?;
                self.parameters.as_json(named.into_iter().chain(given))?
            }
            Asks::Body => {
                let request = Request::from_parts(parts, body);
                let body = json_object(request, &shared).await?;
                self.parameters.beside(named, body)?
            }
        };
        let mut zone = shared.client_of(&extensions, Some(&json))?;
        let notes = zone.take_notes();
        let answer = self.answer(&zone, json, lines, host).await;
        let answer = match (answer, notes.skipped_documents()) {
            (Ok(response), Some(skipped)) => {
                Ok(Box::pin(skipped_documents::in_header(response, skipped)).await)
            }
            (answer, _) => answer,
        };
        let header = notes.level().map(|it| [(REPLICATION_HEADER, it.as_str())]);
        let answer = answer.map(|mut response| {
            notes.left_out.write_to(response.headers_mut());
            (header, response).into_response()
        });
        answer.map_err(|error| match self.served.row.asks {
            Asks::Query => in_address(error).into(),
            Asks::Body => error.into(),
        })
    }

    async fn answer(
        &self,
        zone: &ZoneClient,
        json: Bytes,
        lines: bool,
        host: Option<HeaderValue>,
    ) -> Result<Response> {
        let complete = move |request: &mut AnyRequest| {
            if let Some(create) = request.get_mut::<CreateS3Credential>() {
                create.reached_at = host.and_then(|it| it.to_str().ok().map(str::to_owned));
            }
        };
        match (&self.served.json, &self.served.json_items) {
            (Some(codec), None) => Ok(answered(codec.call_with(zone, json, complete).await?)),
            (Some(codec), Some(_)) if !lines => Ok(answered(codec.call(zone, json).await?)),
            (_, Some(codec)) => ndjson(codec.call(zone, json).await?).await,
            (None, None) => Err(Error::unsupported(
                "this operation is not available over REST",
            )),
        }
    }

    /// Returns the path parameters.
    async fn named(&self, parts: &mut Parts, shared: &Shared) -> Result<Vec<(String, String)>> {
        if !self.served.row.address.contains('{') {
            return Ok(Vec::new());
        }
        let named = RawPathParams::from_request_parts(parts, shared).await;
        let named = named.map_err(|refused| Error::invalid(refused.body_text()))?;
        let pair = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        Ok(named.iter().map(pair).collect())
    }
}

/// Returns the host that a request was sent to. HTTP/2 has it in the URL.
fn host_of(parts: &Parts) -> Option<HeaderValue> {
    let named = parts.headers.get(HOST).cloned();
    named.or_else(|| HeaderValue::from_str(parts.uri.host()?).ok())
}

/// Rewords a JSON decoding error for a client that sent URL parameters instead of JSON.
fn in_address(error: Error) -> Error {
    match error.fact("problem") {
        Some(problem) if error.message() == WRONG_JSON => {
            let problem = problem.split(" at line ").next().unwrap_or_default();
            wrong_parameters(problem)
        }
        _ => error,
    }
}

/// Builds the response. The revision of a change is also sent as a header, for clients that do not
/// parse the body.
fn answered(answer: Answer) -> Response {
    if answer.bytes == "null" {
        return StatusCode::NO_CONTENT.into_response();
    }
    let revision = answer.revision.map(|revision| [(REVISION, revision.0)]);
    ([(CONTENT_TYPE, "application/json")], revision, answer.bytes).into_response()
}
