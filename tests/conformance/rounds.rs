//! Fixtures that request more input from the client over several rounds. They keep their progress
//! in a signed state that the client sends back.

use rmcp::ErrorData;
use rmcp::model::{
    ClientCapabilities, InputRequest, InputRequests, InputRequiredResult, InputResponses,
};
use serde_json::{Value, json};

use crate::fixtures::{FIXTURES, model};

/// The key that signs the states. No other process needs it.
const KEY: &[u8; 32] = b"states of the conformance suite!";

/// Returns the input that a tool still needs, or `None` if it has everything.
pub(crate) fn next(
    name: &str,
    responses: Option<&InputResponses>,
    state: Option<&str>,
    client: &ClientCapabilities,
) -> Result<Option<InputRequiredResult>, ErrorData> {
    let rounds = &FIXTURES.rounds[name];
    let done = state.map_or(Ok(0), |state| opened(name, state))?;
    let is_answered = |round: &Value| {
        let mut asked = round.as_object().into_iter().flatten();
        asked.all(|(key, _)| {
            responses
                .and_then(|all| all.get(key))
                .is_some_and(is_accepted)
        })
    };
    let done = match rounds.get(done) {
        Some(round) if is_answered(round) => done + 1,
        _ => done,
    };
    let Some(round) = rounds.get(done) else {
        return Ok(None);
    };
    let mut requests: InputRequests = model(round.clone());
    if name == "test_input_required_result_capabilities" {
        requests.retain(|_, request| can(client, request));
        // A client that lacks some capabilities has already supplied all the input that it can.
        if requests.is_empty() || responses.is_some() {
            return Ok(None);
        }
    }
    if let Some(missing) = requests.values().find(|request| !can(client, request)) {
        let needed = json!({ capability(missing): {} });
        return Err(ErrorData::missing_required_client_capability(model(needed)));
    }
    Ok(Some(InputRequiredResult::new(
        Some(requests),
        Some(sealed(name, done)),
    )))
}

fn capability(request: &InputRequest) -> &'static str {
    match request {
        InputRequest::CreateMessage(_) => "sampling",
        InputRequest::ListRoots(_) => "roots",
        _ => "elicitation",
    }
}

fn can(client: &ClientCapabilities, request: &InputRequest) -> bool {
    json!(client).get(capability(request)).is_some()
}

/// Who was asked something may also decline.
fn is_accepted(response: &Value) -> bool {
    match response.get("action") {
        Some(action) => action == "accept" && response["content"].is_object(),
        None => response.get("content").is_some() || response.get("roots").is_some(),
    }
}

fn sealed(name: &str, done: usize) -> String {
    let signature = blake3::keyed_hash(KEY, format!("{name} {done}").as_bytes());
    format!("{done}.{signature}")
}

fn opened(name: &str, state: &str) -> Result<usize, ErrorData> {
    let done = state.split('.').next().and_then(|done| done.parse().ok());
    done.filter(|done| sealed(name, *done) == state)
        .ok_or_else(|| ErrorData::invalid_params("the request state was changed", None))
}
