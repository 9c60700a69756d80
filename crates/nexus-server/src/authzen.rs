//! The OpenID AuthZEN Authorization API 1.0, through which gateways and programs use the node as
//! their policy decision point.
//!
//! The `context` of a request supplies the facts for caveats. Unknown fields are ignored, as the
//! specification requires.

use axum::Router;
use axum::extract::Extension;
use axum::routing::{get, post};
use nexus_api::{LookUpRelations, ROOT_ZONE, ask};
use nexus_app::page_limit;
use nexus_dispatch::ZoneClient;
use nexus_dispatch::requests::{Decide, SearchEntities, Triple};
use nexus_kernel::{Error, Result};
use nexus_service_api::entities::Entity;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::credential::AUTHZEN_CONFIGURATION;
use crate::error_table::codes;
use crate::protocol;
use crate::rest::{Answer, Json, Zone};
use crate::shared::Shared;

const EVALUATION: &str = "/access/v1/evaluation";
const EVALUATIONS: &str = "/access/v1/evaluations";
const SUBJECTS: &str = "/access/v1/search/subject";
const RESOURCES: &str = "/access/v1/search/resource";
const CONTEXT_BYTES_MAX: usize = 16 << 10;
const EVALUATIONS_MAX: usize = 1_000;

pub(crate) fn router() -> Router {
    Router::new()
        .route(AUTHZEN_CONFIGURATION, get(configuration))
        .route(EVALUATION, post(evaluation))
        .route(EVALUATIONS, post(evaluations))
        .route(
            SUBJECTS,
            post(|zone, request| search(zone, request, |request| &mut request.subject)),
        )
        .route(
            RESOURCES,
            post(|zone, request| search(zone, request, |request| &mut request.resource)),
        )
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AccessRequest {
    subject: Option<Entity>,
    action: Option<Action>,
    resource: Option<Entity>,
    context: Option<Box<RawValue>>,
    /// A batch of evaluations. The fields above are the defaults for each of them.
    evaluations: Vec<Self>,
    options: Options,
    page: Page,
}

#[derive(Deserialize)]
struct Action {
    name: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Options {
    evaluations_semantic: Semantic,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Semantic {
    #[default]
    ExecuteAll,
    DenyOnFirstDeny,
    PermitOnFirstPermit,
}

#[derive(Default, Deserialize)]
struct Page {
    token: Option<String>,
    limit: Option<usize>,
}

impl AccessRequest {
    fn question(&self, or: &Self) -> Result<Triple> {
        let subject = self.subject.as_ref().or(or.subject.as_ref());
        let action = self.action.as_ref().or(or.action.as_ref());
        let resource = self.resource.as_ref().or(or.resource.as_ref());
        match (subject, action, resource) {
            (Some(subject), Some(action), Some(resource)) => {
                Ok((subject.clone(), action.name.clone(), resource.clone()))
            }
            _ => Err(Error::invalid(
                "an evaluation needs a subject, an action and a resource",
            )),
        }
    }

    fn facts(&self, or: &Self) -> Result<Option<String>> {
        let context = self.context.as_deref().or(or.context.as_deref());
        match context.map(RawValue::get) {
            Some(text) if text.len() > CONTEXT_BYTES_MAX => Err(Error::limit(
                "the context is too large; send only the facts that caveats use",
            )
            .with("bytes_max", CONTEXT_BYTES_MAX)),
            text => Ok(text.map(str::to_owned)),
        }
    }

    async fn decide(&self, or: &Self, zone: &ZoneClient) -> Result<Value> {
        let facts = self.facts(or)?;
        let question = Decide(self.question(or)?, facts);
        let verdict = zone.call(question).await?;
        Ok(json!({ "decision": verdict.allowed, "context": { "reasons": verdict.reasons } }))
    }
}

async fn configuration(Extension(shared): Extension<Shared>) -> Answer<Json<Value>> {
    let url = shared.services.public_url.clone();
    let mut url = url.ok_or_else(|| {
        Error::not_found("the node does not know its public URL; set `public_url`")
    })?;
    if shared.app.zone_id != ROOT_ZONE {
        url = format!("{url}/zone:{}", shared.app.zone_id);
    }
    Ok(Json(json!({
        "policy_decision_point": url,
        "access_evaluation_endpoint": format!("{url}{EVALUATION}"),
        "access_evaluations_endpoint": format!("{url}{EVALUATIONS}"),
        "search_subject_endpoint": format!("{url}{SUBJECTS}"),
        "search_resource_endpoint": format!("{url}{RESOURCES}"),
    })))
}

async fn evaluation(Zone(zone): Zone, Json(request): Json<AccessRequest>) -> Answer<Json<Value>> {
    Ok(Json(request.decide(&request, &zone).await?))
}

async fn evaluations(Zone(zone): Zone, Json(request): Json<AccessRequest>) -> Answer<Json<Value>> {
    match request.evaluations.len() {
        0 => return Ok(Json(request.decide(&request, &zone).await?)),
        1..=EVALUATIONS_MAX => {}
        _ => {
            return Err(Error::limit(
                "too many evaluations in one request; split them into several requests",
            )
            .with("most", EVALUATIONS_MAX)
            .into());
        }
    }
    let mut answers = Vec::new();
    for one in &request.evaluations {
        tokio::task::coop::consume_budget().await;
        let answer = one.decide(&request, &zone).await.unwrap_or_else(|error| {
            protocol::log(&error);
            let status = codes(error.kind()).http.as_u16();
            json!({ "decision": false, "context": { "error": { "status": status, "message": error.to_string() } } })
        });
        let allowed = answer["decision"] == true;
        answers.push(answer);
        if let (Semantic::DenyOnFirstDeny, false) | (Semantic::PermitOnFirstPermit, true) =
            (request.options.evaluations_semantic, allowed)
        {
            break;
        }
    }
    Ok(Json(json!({ "evaluations": answers })))
}

async fn search(
    Zone(zone): Zone,
    Json(mut request): Json<AccessRequest>,
    sought: fn(&mut AccessRequest) -> &mut Option<Entity>,
) -> Answer<Json<Value>> {
    if let Some(entity) = sought(&mut request) {
        entity.id.clear();
    }
    let page = ask!(LookUpRelations {
        facts: request.facts(&request)?,
        limit: Some(page_limit(request.page.limit)?),
        cursor: request.page.token.clone().filter(|token| !token.is_empty()),
    });
    let search = SearchEntities(request.question(&request)?, page);
    let (results, next) = zone.call(search).await?;
    Ok(Json(
        json!({ "page": { "next_token": next.unwrap_or_default() }, "results": results }),
    ))
}
